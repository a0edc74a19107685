"""HAProxy in front of a member. In HTTP/2 mode, it forwards the frames of a client in order."""

import contextlib
import socket
import subprocess
import tempfile


@contextlib.contextmanager
def haproxy(port, is_http2=True):
    """Yields a port that leads to `port`."""
    protocol = "proto h2" if is_http2 else ""
    with socket.create_server(("127.0.0.1", 0), backlog=512) as listener, tempfile.NamedTemporaryFile("w") as settings:
        print("global", "maxconn 450", "nbthread 1", "defaults", "mode http", "option http-no-delay",
              "timeout connect 30s", "timeout client 1h", "timeout server 1h",
              "listen etcd", f"bind fd@{listener.fileno()} {protocol}", f"server member 127.0.0.1:{port} {protocol}",
              sep="\n", file=settings, flush=True)
        with subprocess.Popen(["haproxy", "-db", "-f", settings.name], pass_fds=[listener.fileno()]) as process:
            try:
                yield listener.getsockname()[1]
                assert process.poll() is None, "HAProxy has exited"
            finally:
                process.kill()
