"""The page at /ui in a real browser: Debian's chromium."""

import base64
import json
import ssl
import subprocess
import urllib.error
import urllib.parse
import urllib.request

import pytest
from kit import APUSCTL, Cluster
from kit.certificates import Authority

from . import browser
from .browser import Browser

pytestmark = pytest.mark.skipif(browser.PROGRAM is None, reason="there is no chromium: install Debian's package")

MARKUP = "odd/<img src=x onerror=alert(1)>"
ODD_VALUE = "<script>document.title = 'run'</script> & <b>bold</b>"


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(("apus", "apus", "apus"))
    cluster.members[2].flags = ["--cors=*"]
    with cluster:
        for key in ("/registry/pods/default/web", "/registry/pods/default/api", "/registry/nodes/n1", "plain"):
            cluster.ctl("put", key, json.dumps({"name": key}), check=True)
        cluster.ctl("put", MARKUP, ODD_VALUE, check=True)
        yield cluster


@pytest.fixture
def page(cluster):
    with Browser() as page:
        page.open(f"{cluster.members[0].client_url}/ui")
        yield page
        assert page.errors() == []
        # Whatever was done: everything came from, and went to, the member that served the page.
        assert {urllib.parse.urlsplit(url).netloc for url in page.requests()} == {cluster.members[0].endpoint}


def go(page, view):
    page.run(f"location.hash = '#/{view}'")


def test_members_are_shown_with_their_figures(page):
    page.wait_text("All 3 members are healthy")
    rows = page.run("[...document.querySelectorAll('.members tbody tr')].map(row => row.innerText)")
    assert len(rows) == 3
    assert all("3.7.5" in row and "GiB" in row for row in rows)
    assert page.run("document.querySelectorAll('.role.leader').length") == 1
    page.wait("[...document.querySelectorAll('.chart strong')].every(each => each.textContent !== '–' || "
              "each.closest('.chart').textContent.includes('fsync'))")


def test_checkup_finds_what_doctor_finds(page, cluster):
    """With the same figures, from all members."""
    go(page, "checkup")
    page.wait("document.querySelectorAll('.checks li').length > 0")
    checks = dict(page.run(
        "[...document.querySelectorAll('.checks li')].map(row => [row.querySelector('strong').textContent, row.innerText])"))
    doctor = json.loads(subprocess.run(
        [APUSCTL, "--endpoints", ",".join(cluster.endpoints), "doctor", "-w", "json"], capture_output=True, check=False).stdout)
    assert set(checks) == {each["check"] for each in doctor["checks"]}
    assert "3 of 3 answer" in checks["members"]
    assert "the clocks of 3 members agree" in checks["clocks"]
    assert "watches" in checks and "open, none is behind" in checks["watches"]
    assert next(each["seen"] for each in doctor["checks"] if each["check"] == "values") in checks["values"]


def test_checkup_shows_slow_requests_as_text():
    with Cluster(["apus"], flags=["--unsafe-sync-delay=400ms"]) as cluster, Browser() as page:
        cluster.ctl("put", MARKUP, ODD_VALUE, check=True)
        page.open(f"{cluster.members[0].client_url}/ui#/checkup")
        page.wait_text(f'm1: Put "{MARKUP}" by address:127.0.0.1 took')
        assert page.run("document.querySelectorAll('main img').length") == 0


def test_markup_in_keys_and_values_is_text(page):
    go(page, "keys")
    page.click("[role=treeitem] .name", "odd/")
    page.click("[role=treeitem] .name", "<img src=x onerror=alert(1)>")
    page.wait("document.querySelector('.keyname')?.textContent === " + json.dumps(MARKUP))
    assert page.run("document.querySelector('.value pre').textContent") == ODD_VALUE
    assert page.run("document.querySelectorAll('main img, main script, main b').length") == 0
    assert page.run("document.title") == "Keys · Apus"


def test_tree_is_walked_with_the_keyboard(page):
    go(page, "keys")
    page.click("[role=treeitem] .name", "/registry/")
    page.wait_text("pods/")
    page.press("ArrowDown", 2)
    page.press("ArrowRight")
    page.wait_text("default/")
    page.press("ArrowDown")
    page.press("Enter")
    page.wait_text("api")
    page.press("ArrowDown")
    page.press("Enter")
    page.wait("document.querySelector('.keyname')?.textContent === '/registry/pods/default/api'")


def test_value_is_edited_and_compared_with_what_it_was(page, cluster):
    go(page, "keys")
    page.click("[role=treeitem] .name", "plain")
    page.click("button", "Edit…")
    page.run("document.querySelector('textarea').value = '{\"name\": \"other\"}'")
    page.click("dialog button", "Write")
    page.wait_text("Version\n2")
    assert cluster.ctl("get", "plain", "--print-value-only").stdout == '{"name": "other"}\n'
    page.click("button", "Show history")
    page.wait("document.querySelector('.diff .removed')?.textContent.includes('plain')")
    assert "other" in page.run("document.querySelector('.diff .added').textContent")


def test_changes_are_shown_as_they_happen(page, cluster):
    go(page, "changes")
    page.wait_text("Live.")
    cluster.ctl("put", "news", "<i>1</i>", endpoints=[cluster.endpoints[1]], check=True)
    page.wait_text("news")
    cluster.ctl("del", "news", check=True)
    page.wait("document.querySelector('.feed .deleted')?.innerText.includes('news')")


def test_operators_ask_any_member_for_any_other(page, cluster):
    """The one that served the page hands on what is for others; every action is asked back."""
    page.wait_text("All 3 members are healthy")
    page.click(".members tr:not(:has(.leader)) button", "Make leader")
    name = page.run("document.querySelector('dialog h2').textContent").split()[1]
    page.click("dialog button", "Make leader")
    page.wait(f"[...document.querySelectorAll('.members tr')].some(row => row.textContent.includes({name!r}) && "
              "row.querySelector('.role.leader'))")
    page.click("button", "Compact history")
    page.press("Escape")
    page.wait("!document.querySelector('dialog')")
    page.click("button", "Compact history")
    page.click("dialog button", "Compact")
    page.wait_text("Compacted up to revision")


def test_phone_has_no_sideways_scrolling(page):
    page.resize(390, 800, phone=True)
    for view, text in [("cluster", "All 3 members"), ("checkup", " found."), ("keys", "/registry/"),
                       ("usage", "/registry/"), ("changes", "Live."), ("leases", "no leases"), ("access", "Authentication is off")]:
        go(page, view)
        page.wait_text(text)
        assert page.run("document.documentElement.scrollWidth") <= 390, view


def test_pages_of_other_sites_change_what_cors_allows(cluster):
    """One is shown by `localhost`, which is another site than 127.0.0.1, and sends what browsers send unasked."""
    with Browser() as page:
        page.open(f"http://localhost:{cluster.members[1].client_port}/version")
        for member in cluster.members[0], cluster.members[2]:
            body = json.dumps({"key": base64.b64encode(f"by-{member.name}".encode()).decode(), "value": "MQ=="})
            page.run(f"fetch('{member.client_url}/v3/kv/put', {{method: 'POST', mode: 'no-cors', body: '{body}'}}).then(() => 1)")
        assert cluster.ctl("get", "--prefix", "by-", "--keys-only").stdout.split() == ["by-m3"]


def test_login_is_asked_for_and_ends_with_the_page():
    with Cluster(("apus",)) as cluster:
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            cluster.ctl(*command.split(), check=True)
        with Browser() as page:
            page.open(f"{cluster.members[0].client_url}/ui")
            for password in ("wrong", "secret"):
                page.wait_text("Log in")
                page.run("document.querySelectorAll('dialog input').forEach(input => input.value = '')")
                page.click("[name=user]")
                page.type("root")
                page.press("Tab")
                page.type(password)
                page.press("Enter")
                if password == "wrong":
                    page.wait_text("authentication failed")
            page.wait_text("The member is healthy")
            assert page.run("JSON.stringify([localStorage.length, sessionStorage.length, document.cookie])") == '[0,0,""]'
            page.send("Page.reload")
            page.wait_text("This cluster requires authentication")


def test_browsers_speak_http2_to_secure_ports(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("server")
    with Cluster(("apus",), client_scheme="https", flags=authority.server_flags("server"),
                 ctl_flags=authority.ctl_flags("server")) as cluster, Browser() as page:
        page.open(f"{cluster.members[0].client_url}/ui")
        page.wait_text("The member is healthy")
        go(page, "changes")
        page.wait_text("Live.")
        cluster.ctl("put", "news", "1", endpoints=[cluster.members[0].client_url], check=True)
        page.wait_text("news")
        assert {event["params"]["response"]["protocol"] for event in page.events
                if event["method"] == "Network.responseReceived"} == {"h2"}


def test_secured_members_want_a_certificate_and_a_login(tmp_path):
    """What the page does there, without it: a headless browser cannot choose a certificate."""
    authority = Authority(tmp_path)
    for name in ("server", "operator"):
        authority.sign(name)
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--bcrypt-cost", "4"]
    with Cluster(("apus", "apus"), client_scheme="https", flags=flags, ctl_flags=authority.ctl_flags("operator")) as cluster:
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            cluster.ctl(*command.split(), check=True)
        member, other = cluster.members
        for each in cluster.members:  # only the one that answered is sure to have applied it
            cluster.ctl("--user", "root:secret", "get", "any", endpoints=[each.endpoint], check=True)
        context = ssl.create_default_context(cafile=authority.root)

        def call(path, body, token=None):
            request = urllib.request.Request(f"{member.client_url}{path}", json.dumps(body).encode(), {"Content-Type": "application/json"})
            if token:
                request.add_header("Authorization", token)
            try:
                with urllib.request.urlopen(request, context=context, timeout=10) as answer:
                    return json.load(answer)
            except urllib.error.HTTPError as error:
                return error.read().decode()

        with pytest.raises(OSError, match="CERTIFICATE_REQUIRED"):
            call("/ui/v3/auth/status", {})
        context.load_cert_chain(*authority.pair("operator"))
        login = {"name": "root", "password": "secret"}
        assert call("/v3/auth/authenticate", login)["token"]
        token = call("/ui/v3/auth/authenticate", login)["token"]
        members = call("/ui/v3/cluster/member/list", {}, token)["members"]
        number = next(int(each["ID"]) for each in members if each["name"] == other.name)
        status = f"/ui/members/{number:x}/v3/maintenance/status"
        assert call(status, {}, token)["header"]["member_id"] == str(number)
        assert "user name is empty" in call(status, {})
