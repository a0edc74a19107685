"""Builds the requests of transactions."""



class Ops:
    """Short names for the parts of a transaction."""

    def __init__(self, s):
        self.rpc = s.api.rpc

    def put(self, key, value=b"v", **options):
        return self.rpc.RequestOp(request_put=self.rpc.PutRequest(key=key, value=value, **options))

    def get(self, key, **options):
        return self.rpc.RequestOp(request_range=self.rpc.RangeRequest(key=key, **options))

    def delete(self, key, range_end=b"", **options):
        return self.rpc.RequestOp(request_delete_range=self.rpc.DeleteRangeRequest(
            key=key, range_end=range_end, **options))

    def txn(self, compare=(), success=(), failure=()):
        return self.rpc.RequestOp(request_txn=self.rpc.TxnRequest(
            compare=compare, success=success, failure=failure))

    def guard(self, key, target="VERSION", result="EQUAL", range_end=b"", **union):
        return self.rpc.Compare(key=key, target=target, result=result, range_end=range_end, **union)
