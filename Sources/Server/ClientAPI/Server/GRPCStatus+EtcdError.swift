package import ApusHTTP
package import EtcdAPI

extension GRPCStatus {
  package init(_ error: EtcdError) { self.init(error.code, error.message) }
}
