"""Spans, as a collector decodes them with OpenTelemetry's own message classes."""

import contextlib
import json
import os
import socket
import ssl
import subprocess
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from google.protobuf import any_pb2, duration_pb2
from kit import Cluster, free_ports, programs, until, users
from kit.certificates import Authority
from kit.client import Client
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

ALL_CALLS = "--distributed-tracing-sampling-rate=1000000"
DROPPED, EXPORTED = "apus_tracing_dropped_spans_total", "apus_tracing_exported_spans_total"


def attributes(holder):
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in holder.attributes}


def fail(context, code, retry_seconds=None, message="busy"):
    def field(number, content):
        return bytes([number << 3 | 2, len(content)]) + content

    if retry_seconds is not None:
        delay = duration_pb2.Duration(seconds=retry_seconds).SerializeToString()
        details = [any_pb2.Any(type_url="other"), any_pb2.Any(type_url="type.googleapis.com/google.rpc.RetryInfo", value=field(1, delay))]
        context.set_trailing_metadata([("grpc-status-details-bin", b"".join(field(3, each.SerializeToString()) for each in details))])
    context.abort(grpc.StatusCode[code], message)


@contextlib.contextmanager
def traced(api, collector, *flags, **variables):
    """A member that traces all calls, and a client of it."""
    cluster = Cluster(["apus"], flags=[*collector.flags, ALL_CALLS, *flags])
    cluster.members[0].environment |= {f"OTEL_{name}": value for name, value in variables.items()}
    with cluster:
        yield cluster.members[0], Client(api, cluster.endpoints[0])


class Collector:
    def __init__(self, credentials=None, **options):
        self.credentials, self.options = credentials, options
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.flags = ["--enable-distributed-tracing", f"--distributed-tracing-address={self.address}"]
        self.batches, self.rejects, self.busy = [], 0, threading.Lock()
        # The arguments of `fail` for the next exports, and each export's request and metadata.
        self.failures, self.exports = [], []

    def __enter__(self):
        self.server = grpc.server(ThreadPoolExecutor(4), **self.options)
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(self, self.server)
        if self.credentials:
            self.server.add_secure_port(self.address, self.credentials)
        else:
            self.server.add_insecure_port(self.address)
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop(None).wait()

    def Export(self, request, context):
        self.exports.append((request, dict(context.invocation_metadata())))
        if self.failures:
            fail(context, *self.failures.pop(0))
        self.batches += request.resource_spans
        with self.busy:
            return trace_service_pb2.ExportTraceServiceResponse(partial_success={"rejected_spans": self.rejects, "error_message": "gzip shortens this. " * 20})

    def spans(self, service="etcd"):
        return [span for batch in self.batches if attributes(batch.resource)["service.name"] == service
                for scope in batch.scope_spans for span in scope.spans]

    def below(self, parent):
        return [span for span in self.spans() if span.parent_span_id == parent]

    def named(self, name):
        return until(lambda: [span for span in self.spans() if span.name == name], 30, f"span {name}")[0]


def test_a_call_joins_its_callers_trace_with_its_steps(api):
    flags = ["--distributed-tracing-instance-id=first", "--warning-unary-request-duration=1ns"]
    with Collector() as collector, Cluster(["apus"], flags=collector.flags + flags) as cluster:
        member, trace, parent, began = cluster.members[0], os.urandom(16), os.urandom(8), time.time_ns()
        client = Client(api, member.endpoint)
        for context in ("nonsense", f"00-{'1' * 32}-{parent.hex()}-00", f"00-{trace.hex()}-{parent.hex()}-01"):
            client.kv.Put(api.rpc.PutRequest(key=b"key\xff"), metadata=[("traceparent", context), ("tracestate", "ot=th:8")], timeout=30)
        server = collector.named("etcdserverpb.KV/Put")
        assert {(span.trace_id, span.trace_state) for span in collector.spans()} == {(trace, "ot=th:8")}
        assert (server.parent_span_id, server.kind, attributes(server)["rpc.grpc.status_code"]) == (parent, server.SPAN_KIND_SERVER, 0)
        assert began < server.start_time_unix_nano < server.end_time_unix_nano < time.time_ns()
        assert attributes(collector.batches[0].resource) == {"service.name": "etcd", "service.instance.id": "first"}
        put, = collector.below(server.span_id)
        assert (put.name, attributes(put)) == ("put", {"key": r"key\xff"})
        steps = collector.below(put.span_id)
        assert [server.start_time_unix_nano, *(step.end_time_unix_nano for step in steps)] == [
            *(step.start_time_unix_nano for step in steps), server.end_time_unix_nano]
        member.wait_log(trace.hex())
        line = next(json.loads(line) for line in member.log_text().splitlines() if trace.hex() in line)
        assert [step.split()[0] for step in line["steps"]] == [step.name for step in steps]
        assert {"disk", "apply"} <= {step.name for step in steps}
        until(lambda: member.metric(EXPORTED) == len(collector.spans()))


def test_operations_have_etcds_attributes_and_no_secrets(api):
    with Collector() as collector, Cluster(["apus"], flags=[*collector.flags, ALL_CALLS, "--bcrypt-cost=4"]) as cluster:
        member = cluster.members[0]
        client = Client(api, member.endpoint)
        watch = api.grpc.WatchStub(client.channel).Watch(iter([api.rpc.WatchRequest(create_request={"key": b"w", "prev_kv": True})]))
        assert attributes(collector.named("watch")).items() >= {"key": "w", "prev_kv": True}.items()
        watch.cancel()
        users.enable(cluster)
        token, value = users.login(member.endpoint, "root", "rootpw"), b"private-value"
        for path, request, name, expected in (calls := [
            ("lease/grant", {"ID": 7, "TTL": 600}, "lease_grant", {"id": 7, "ttl": 600}),
            ("lease/keepalive", {"ID": 7}, "lease_renew", {"id": 7}),
            ("kv/put", {"key": b"k" * 9000, "value": value}, "put", {"key": "k" * 256}),
            ("kv/txn", {"compare": [{"key": b"c", "target": "VALUE", "value": value}], "success": [{"request_put": {"key": b"s", "value": value, "lease": 7}}]},
             "txn", {"compare_first_key": "c", "success_first_key": "s", "success_first_type": "put", "success_first_lease": 7, "read_only": False}),
            ("kv/range", {"key": b"a", "range_end": b"b", "limit": -1}, "range", {"range_begin": "a", "range_end": "b", "limit": -1}),
            ("kv/deleterange", {"key": b"d"}, "delete_range", {"range_begin": "d"}),
            ("lease/revoke", {"ID": 7}, "lease_revoke", {"id": 7}),
            ("kv/compaction", {"revision": 99}, "compact", {"rev": 99}),
        ]):
            users.post(member, path, token, **request)
            assert attributes(collector.named(name)).items() >= expected.items()
        failed = collector.named("etcdserverpb.KV/Compact")
        assert attributes(failed)["rpc.grpc.status_code"] == grpc.StatusCode.OUT_OF_RANGE.value[0]
        assert (failed.parent_span_id, attributes(failed)["apus.client"]) == (b"", "user:root")
        assert len({collector.named(call[2]).trace_id for call in calls}) == len(calls)
        assert not [secret for secret in ("private-value", "rootpw", token) if secret in str(collector.batches)]


def test_calls_go_on_while_the_collector_hangs(api):
    with Collector() as collector, Cluster(["apus"], flags=[*collector.flags, ALL_CALLS]) as cluster:
        member = cluster.members[0]
        client = Client(api, member.endpoint)
        with collector.busy:
            until(lambda: client.put(b"key", b"", timeout=30) and collector.batches)
            client.get(b"key", timeout=30)
            assert member.metric(EXPORTED) == 0
            collector.rejects = 1
        collector.named("range")
        until(lambda: member.metric(DROPPED) > 0 and member.metric(DROPPED) + member.metric(EXPORTED) == len(collector.spans()))


def test_only_a_fault_of_the_server_is_an_error(api):
    with Collector() as collector, traced(api, collector) as (member, client):
        watch = api.grpc.WatchStub(client.channel).Watch(iter([api.rpc.WatchRequest(create_request={"key": b"w"})]))
        next(watch)
        watch.cancel()
        assert users.post(member, "lease/revoke", ID=7)["code"] == grpc.StatusCode.NOT_FOUND.value[0]
        assert client.channel.unary_unary("/etcdserverpb.KV/Range").future(b"\xff", timeout=30).code() == grpc.StatusCode.INTERNAL
        for name in ("Watch/Watch", "Lease/LeaseRevoke"):
            assert not collector.named(f"etcdserverpb.{name}").HasField("status")
        status = collector.named("etcdserverpb.KV/Range").status
        assert status.code == status.STATUS_CODE_ERROR and status.message


def test_a_batch_is_sent_again_only_after_a_retryable_failure(api):
    retryable = [("UNAVAILABLE",), ("CANCELLED",), ("DEADLINE_EXCEEDED",), ("ABORTED",), ("OUT_OF_RANGE",), ("DATA_LOSS",), ("RESOURCE_EXHAUSTED", 0)]
    final = [("RESOURCE_EXHAUSTED",), ("INVALID_ARGUMENT", 0), ("UNAUTHENTICATED",), ("INTERNAL",)]
    with Collector() as collector, traced(api, collector, BSP_SCHEDULE_DELAY="10") as (member, client):
        # The last delay exceeds the batch's time.
        for failure in [*retryable, *final, ("UNAVAILABLE", 60)]:
            collector.failures, collector.exports = [failure], []
            outcome = EXPORTED if failure in retryable else DROPPED
            before = member.metric(outcome)
            client.put(b"key", b"", timeout=30)
            until(lambda outcome=outcome, before=before: member.metric(outcome) > before, 20, str(failure))
            assert collector.exports == collector.exports[:1] * (2 if failure in retryable else 1)


def test_the_variables_of_opentelemetry_take_effect(api, tmp_path):
    authority = Authority(tmp_path)
    (certificate, key), long = authority.sign("both"), "x" * 5000
    pem = {name: authority.path(name).read_bytes() for name in ("ca.pem", "both.pem", "both.key")}
    credentials = grpc.ssl_server_credentials([(pem["both.key"], pem["both.pem"])], pem["ca.pem"], require_client_auth=True)
    with Collector(credentials, compression=grpc.Compression.Gzip) as collector, traced(
        api, collector, "--log-level=debug", SERVICE_NAME="unused", EXPORTER_OTLP_COMPRESSION="gzip",
        EXPORTER_OTLP_CERTIFICATE=authority.root, EXPORTER_OTLP_CLIENT_CERTIFICATE=certificate, EXPORTER_OTLP_TRACES_CLIENT_KEY=key,
        EXPORTER_OTLP_HEADERS="Authorization = Bearer%20secret+1==, secret-2, bad=secret-3%0a, x-bin=secret-4",
        RESOURCE_ATTRIBUTES=f"service.name=unused, k8s.pod.name = a%2Cb,long={long}",
        SPAN_ATTRIBUTE_COUNT_LIMIT="1", ATTRIBUTE_VALUE_LENGTH_LIMIT="2",
    ) as (member, client):
        collector.failures = [("UNAUTHENTICATED", None, "unknown token secret+1==")]
        client.put(b"key", b"", timeout=30)
        member.wait_log("dropped spans")
        client.get(b"key", timeout=30)
        span = collector.named("range")
        until(lambda: member.metric(EXPORTED) == len(collector.spans()))
        assert (attributes(span), span.dropped_attributes_count) == ({"range_begin": "ke"}, 5)
        assert attributes(collector.batches[0].resource) == {"service.name": "etcd", "k8s.pod.name": "a,b", "long": long}
        assert collector.exports[-1][1] == {"user-agent": "apus-client", "authorization": "Bearer secret+1==", "x-bin": b"secret-4"}
        assert member.log_text().count("OTEL_EXPORTER_OTLP_HEADERS") == 2 and "Unauthenticated" in member.log_text()
        assert "secret" not in member.log_text() + member.metrics() + str(collector.batches)


def test_requests_are_compressed_on_the_wire(api):
    collector, received = Collector(), b""
    host, port = collector.address.split(":")
    with socket.create_server((host, int(port))) as server, traced(api, collector, EXPORTER_OTLP_COMPRESSION="gzip") as (_, client):
        client.put(b"key", b"", timeout=30)
        server.settimeout(30)
        with server.accept()[0] as connection:
            connection.settimeout(30)
            connection.sendall(bytes.fromhex("000000 04 00 00000000"))  # An empty SETTINGS frame.
            while b"\x1f\x8b\x08" not in received:
                received += connection.recv(1 << 16) or pytest.fail("the connection has ended")
                assert b"service.name" not in received


def test_spans_never_travel_without_the_tls_that_was_asked_for(api, tmp_path):
    with traced(api, Collector(), EXPORTER_OTLP_CERTIFICATE=str(tmp_path / "missing")) as (member, _):
        member.wait_log("tracing is off")


@pytest.mark.extended
def test_spans_are_dropped_until_a_dead_collector_returns(api):
    collector = Collector()
    with traced(api, collector, BSP_EXPORT_TIMEOUT="1000") as (member, client):
        until(lambda: client.put(b"key", b"", timeout=30) and member.metric(DROPPED), 30)
        member.wait_log("dropped spans")
        with collector:
            until(lambda: client.put(b"key", b"", timeout=30) and member.metric(EXPORTED), 60)
            client.get(b"last", timeout=30)
            client.channel.close()
            member.stop()
            collector.named("range")


def test_an_unusable_address_does_not_prevent_the_start():
    with Cluster(["apus"], flags=["--enable-distributed-tracing", "--distributed-tracing-address=no port"]) as cluster:
        cluster.members[0].wait_log("correct --distributed-tracing-address")


@pytest.mark.extended
def test_spans_join_the_traces_of_a_real_api_server(tmp_path):
    program, port, key = programs.find("kube-apiserver"), free_ports(1)[0], tmp_path / "accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True)
    with Collector() as collector, Cluster(["apus"], flags=collector.flags) as cluster:
        (tmp_path / "tokens.csv").write_text("secret,admin,admin,system:masters\n")
        (tmp_path / "tracing.json").write_text(json.dumps({
            "apiVersion": "apiserver.config.k8s.io/v1beta1", "kind": "TracingConfiguration",
            "endpoint": collector.address, "samplingRatePerMillion": 1_000_000}))
        server = subprocess.Popen([
            program, f"--etcd-servers={cluster.members[0].client_url}", "--bind-address=127.0.0.1", f"--secure-port={port}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--cert-dir=pki", "--token-auth-file=tokens.csv",
            "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--tracing-config-file=tracing.json"],
            cwd=tmp_path, env={})

        def call(path, body=None):
            assert server.poll() is None
            request = urllib.request.Request(f"https://127.0.0.1:{port}{path}", body and json.dumps(body).encode(),
                                             {"Authorization": "Bearer secret", "Content-Type": "application/json"})
            with urllib.request.urlopen(request, timeout=30, context=ssl.create_default_context(cafile=tmp_path / "pki/apiserver.crt")) as response:
                return response.read()

        try:
            until(lambda: call("/readyz") and call("/api/v1/namespaces/default"), 240, despite=OSError, interval=0.5)
            call("/api/v1/namespaces/default/secrets", {"metadata": {"name": "traced"}, "stringData": {"password": "private-value"}})
            txn, = until(lambda: [span for span in collector.spans() if attributes(span).get("success_first_key") == "/registry/secrets/default/traced"], 60)
            own, = [span for span in collector.spans() if span.span_id == txn.parent_span_id]
            caller, = until(lambda: [span for span in collector.spans("apiserver") if span.span_id == own.parent_span_id], 60)
        finally:
            server.kill()
            server.wait()
        assert (caller.trace_id, caller.name, caller.kind) == (txn.trace_id, "etcdserverpb.KV/Txn", caller.SPAN_KIND_CLIENT)
        assert "disk" in [span.name for span in collector.below(txn.span_id)]
        assert "private-value" not in str(collector.spans())
        print(len(collector.spans()), "spans")
