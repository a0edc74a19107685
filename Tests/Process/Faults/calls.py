"""Single calls about keys and leases at one member."""


from kit import open_channel, protos


class Calls:
    def __init__(self, member, stack):
        api = protos.load()
        channel = stack.enter_context(open_channel(member.endpoint))
        self.member, self.rpc, self.leases, self.kv = member, api.rpc, api.grpc.LeaseStub(channel), api.grpc.KVStub(channel)
        self.grant(member.client_port)  # so that the connection stands

    def grant(self, lease):
        self.leases.LeaseGrant(self.rpc.LeaseGrantRequest(ID=lease, TTL=600), timeout=10)

    def revoke(self, lease):
        self.leases.LeaseRevoke(self.rpc.LeaseRevokeRequest(ID=lease), timeout=10)

    def renew(self, lease, timeout=20):
        (answer,) = self.leases.LeaseKeepAlive(iter([self.rpc.LeaseKeepAliveRequest(ID=lease)]), timeout=timeout)
        return answer.TTL

    def look_up(self, lease, timeout=20):
        return self.leases.LeaseTimeToLive(self.rpc.LeaseTimeToLiveRequest(ID=lease, keys=True), timeout=timeout)

    def put(self, lease=0):
        return self.kv.Put(self.rpc.PutRequest(key=b"k", lease=lease), timeout=10).header.revision

    def revision(self):
        return self.member.status(10).header.revision
