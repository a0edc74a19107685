"""The only place that makes gRPC channels. `ruff` forbids others."""

import grpc


def open_channel(target, options=(), credentials=None, is_shared=False):
    """Returns a channel with a connection of its own. Shared channels to one address use one connection, which is
    gRPC's default, so a new one inherits the failure of another that is backing off."""
    options = [("grpc.use_local_subchannel_pool", int(not is_shared)), *options]
    return grpc.secure_channel(target, credentials, options) if credentials else grpc.insecure_channel(target, options)
