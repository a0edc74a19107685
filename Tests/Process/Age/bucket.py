"""An S3 server in memory whose clock is that of the members. A real one refuses requests from the future."""

import email.utils
import hashlib
import http.server
import time
from urllib.parse import parse_qsl, unquote, urlsplit


class Requests:
    """Delays each response by `latency`, and counts how many have waited at once."""

    def __init__(self):
        self.latency, self.waiting, self.peak = 0, set(), 0

    def delay(self, request):
        if self.latency:
            self.waiting.add(request)
            self.peak = max(self.peak, len(self.waiting))
            time.sleep(self.latency)
            self.waiting.remove(request)


def handler(objects, clock, requests):
    """`objects` gets the content and the time of each object by its name."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        @property
        def name(self):
            return unquote(urlsplit(self.path).path)[1:].partition("/")[2]

        def respond(self, status, body=b"", headers=()):
            requests.delay(self)
            self.send_response(status)
            for header in (("Content-Length", len(body)), *headers):
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(body)

        def do_PUT(self):
            content = self.rfile.read(int(self.headers["Content-Length"]))
            objects[self.name] = content, clock()
            self.respond(200, headers=[tag(content)])

        def do_DELETE(self):
            objects.pop(self.name, None)
            self.respond(204)

        def do_GET(self):
            query = dict(parse_qsl(urlsplit(self.path).query, keep_blank_values=True))
            if "uploads" in query:
                return self.respond(200, b"<ListMultipartUploadsResult><IsTruncated>false</IsTruncated></ListMultipartUploadsResult>")
            if not self.name:
                return self.respond(200, listing(dict(objects), query.get("prefix", ""), "delimiter" in query))
            content, _ = objects.get(self.name, (None, 0))
            if content is None:
                return self.respond(404, b"<Error><Code>NoSuchKey</Code></Error>")
            if not content or "Range" not in self.headers:
                return self.respond(200, content, [tag(content)])
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            part = content[first:last + 1]
            return self.respond(206, part, [tag(content), ("Content-Range", f"bytes {first}-{first + len(part) - 1}/{len(content)}")])

        def date_time_string(self, timestamp=None):
            return email.utils.formatdate(clock(), usegmt=True)

        def log_message(self, *_):
            pass

    return Handler


def tag(content):
    return "ETag", f'"{hashlib.md5(content).hexdigest()}"'


def listing(objects, prefix, has_folders):
    rows = set()
    for name, (content, written) in objects.items():
        if not name.startswith(prefix):
            continue
        folder, slash, _ = name[len(prefix):].partition("/")
        rows.add(f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>" if slash and has_folders else
                 f"<Contents><Key>{name}</Key><Size>{len(content)}</Size>"
                 f"<LastModified>{time.strftime('%FT%T.000Z', time.gmtime(written))}</LastModified></Contents>")
    return f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(sorted(rows))}</ListBucketResult>".encode()
