"""The only place that makes gRPC channels. `ruff` forbids others."""

import grpc


def open_channel(target, options=(), credentials=None):
    """Returns a channel with a connection of its own. By default, channels to one address share a connection, so a new one
    would inherit the failure of another that is backing off."""
    options = [("grpc.use_local_subchannel_pool", 1), *options]
    return grpc.secure_channel(target, credentials, options) if credentials else grpc.insecure_channel(target, options)
