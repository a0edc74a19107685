/// Serves the requests of the client port that are not gRPC. The module `WebAPI` implements it.
///
/// Each ``ClientServer`` has its own, and calls it on the server's thread.
package protocol HTTPService: AnyObject {
  /// Serves a request to a client URL.
  func serve(_ exchange: HTTPExchange)
  /// Serves a request to one of the `--listen-metrics-urls`.
  func serveMetrics(_ exchange: HTTPExchange)
  /// Serves a request that another member relays for its web UI.
  func serve(_ call: RelayedCall)
  /// Ends the requests that would delay the member's shutdown.
  func shutDown()
}
