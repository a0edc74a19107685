"""A headless Chromium that does what a person does on a page, told so by its DevTools protocol.

It resolves no names and reaches nothing but the loopback.
"""

import base64
import json
import os
import shutil
import subprocess
import tempfile
import threading

from kit import until

PROGRAM = shutil.which("chromium")
KEYS = {"Enter": (13, "\r"), "Tab": (9, ""), "Escape": (27, ""), "ArrowDown": (40, ""), "ArrowUp": (38, ""),
        "ArrowLeft": (37, ""), "ArrowRight": (39, ""), "Home": (36, ""), "End": (35, "")}
# The errors for a command whose document is replaced before it is answered: by a document in another process (Chromium's
# content/browser/devtools/devtools_session.cc), or in the same one (V8's src/inspector).
NAVIGATION_ERRORS = ("Inspected target navigated or closed", "Execution context was destroyed",
                     "Cannot find default execution context")


class Navigated(Exception):
    """The document was replaced, so a command has no result."""


class Browser:
    def __init__(self, width=1200, height=800):
        self.size = (width, height)
        self.folder = tempfile.mkdtemp(prefix="apus-browser-")
        self.replies, self.events, self.changed, self.last = {}, [], threading.Condition(), 0

    def __enter__(self):
        to_browser, self.commands = os.pipe()
        self.answers, from_browser = os.pipe()
        # The browser takes commands from 3 and answers to 4. A shell moves them there, because `preexec_fn` would run
        # Python in a forked copy of a process with threads, which is unsafe.
        self.process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null', "sh",
             PROGRAM, "--headless=new", "--no-sandbox", "--remote-debugging-pipe", f"--user-data-dir={self.folder}",
             "--no-first-run", "--no-proxy-server", "--disable-background-networking", "--disable-component-update",
             "--disable-sync", "--disable-dev-shm-usage", "--disable-gpu", "--hide-scrollbars", "--ignore-certificate-errors",
             "--host-resolver-rules=MAP rebound.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost", "about:blank"],
            stdin=to_browser, stdout=from_browser, stderr=subprocess.DEVNULL)
        for end in (to_browser, from_browser):
            os.close(end)
        threading.Thread(target=self._listen, daemon=True).start()
        self.session = None
        target = self.send("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.send("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Network", "Log"):
            self.send(f"{domain}.enable")
        self.resize(*self.size)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        os.close(self.commands)
        shutil.rmtree(self.folder, ignore_errors=True)

    # The protocol

    def _listen(self):
        with os.fdopen(self.answers, "rb") as stream:
            rest = b""
            while part := stream.read1(1 << 16):
                *messages, rest = (rest + part).split(b"\0")
                with self.changed:
                    for message in map(json.loads, messages):
                        if "id" in message:
                            self.replies[message["id"]] = message
                        else:
                            self.events.append(message)
                    self.changed.notify_all()

    def send(self, method, timeout=30, **parameters):
        self.last += 1
        number = self.last
        command = {"id": number, "method": method, "params": parameters}
        if self.session:
            command["sessionId"] = self.session
        data = json.dumps(command).encode() + b"\0"
        while data:
            data = data[os.write(self.commands, data):]
        with self.changed:
            assert self.changed.wait_for(lambda: number in self.replies, timeout), f"the browser does not answer {method}"
            reply = self.replies.pop(number)
        if "error" in reply and reply["error"]["message"].startswith(NAVIGATION_ERRORS):
            raise Navigated(method, reply["error"])
        assert "error" not in reply, (method, reply["error"])
        return reply["result"]

    # What a person does

    def resize(self, width, height, *, phone=False, scale=1):
        self.send("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale, mobile=phone)

    def prefer(self, **features):
        """For example `color_scheme="dark"`."""
        self.send("Emulation.setEmulatedMedia", features=[
            {"name": f"prefers-{name.replace('_', '-')}", "value": value} for name, value in features.items()])

    def open(self, url):
        self.send("Page.navigate", url=url)
        self.wait("document.readyState == 'complete'")

    def run(self, script):
        """The value of an expression, awaited if it is a promise."""
        answer = self.send("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True, userGesture=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    def wait(self, condition, timeout=15):
        """Returns the value of an expression once it is true, in this document or in one that replaces it."""
        return until(lambda: self.run(condition), timeout, condition, despite=Navigated, details=lambda: self.text()[:2000])

    def text(self):
        return self.run("document.body.innerText")

    def wait_text(self, text, timeout=15):
        self.wait(f"document.body?.innerText.includes({json.dumps(text)})", timeout)

    def click(self, selector, text=""):
        """The first element that is seen, and contains the text."""
        find = (f"[...document.querySelectorAll({json.dumps(selector)})].find(each => "
                f"each.checkVisibility() && each.textContent.includes({json.dumps(text)}))")
        self.wait(f"Boolean({find})")
        x, y = self.run(f"(e => {{ e.scrollIntoView({{block: 'center'}}); const b = e.getBoundingClientRect();"
                        f"return [b.x + b.width / 2, b.y + Math.min(b.height / 2, 10)] }})({find})")
        for kind in ("mousePressed", "mouseReleased"):
            self.send("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def type(self, text):
        self.send("Input.insertText", text=text)

    def press(self, key, times=1):
        code, text = KEYS[key]
        for _ in range(times):
            for kind in ("keyDown", "keyUp"):
                self.send("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=code,
                          **({"text": text} if text and kind == "keyDown" else {}))

    def screenshot(self, path, *, full=False):
        data = self.send("Page.captureScreenshot", captureBeyondViewport=full, format="png")["data"]
        with open(path, "wb") as file:
            file.write(base64.b64decode(data))

    # What it has seen

    def requests(self):
        return [event["params"]["request"]["url"] for event in list(self.events)
                if event["method"] == "Network.requestWillBeSent"]

    def errors(self):
        """Exceptions, and what the console says is wrong."""
        found = []
        for event in list(self.events):
            parameters = event["params"]
            if event["method"] == "Runtime.exceptionThrown":
                found.append(str(parameters["exceptionDetails"])[:600])
            elif event["method"] == "Log.entryAdded" and parameters["entry"]["level"] == "error":
                found.append(f"{parameters['entry']['text']} {parameters['entry'].get('url', '')}")
        return found
