"""Spans, as a collector decodes them with OpenTelemetry's own message classes."""

import json
import os
import ssl
import subprocess
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from kit import Cluster, free_ports, programs, until, users
from kit.client import Client
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

ALL_CALLS = "--distributed-tracing-sampling-rate=1000000"
DROPPED, EXPORTED = "apus_tracing_dropped_spans_total", "apus_tracing_exported_spans_total"


def attributes(holder):
    return {each.key: getattr(each.value, each.value.WhichOneof("value")) for each in holder.attributes}


class Collector:
    def __init__(self):
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.flags = ["--enable-distributed-tracing", f"--distributed-tracing-address={self.address}"]
        self.batches, self.rejects, self.busy = [], 0, threading.Lock()

    def __enter__(self):
        self.server = grpc.server(ThreadPoolExecutor(4))
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(self, self.server)
        self.server.add_insecure_port(self.address)
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop(None).wait()

    def Export(self, request, _):
        self.batches += request.resource_spans
        with self.busy:
            return trace_service_pb2.ExportTraceServiceResponse(partial_success={"rejected_spans": self.rejects})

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
        assert failed.status.code == failed.status.STATUS_CODE_ERROR and "future revision" in failed.status.message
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


@pytest.mark.extended
def test_spans_are_dropped_until_a_dead_collector_returns(api):
    collector = Collector()
    with Cluster(["apus"], flags=[*collector.flags, ALL_CALLS]) as cluster:
        member = cluster.members[0]
        client = Client(api, member.endpoint)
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
