// What may stand between a socket and the owner of its connection: TLS, in practice.

/// A layer that decodes the bytes that a ``StreamConnection`` receives, and encodes those it sends.
///
/// All methods are called on the loop.
public protocol StreamFilter: AnyObject {
  /// Decodes bytes from the socket, and passes the result to ``StreamConnection/deliver(_:)``. The
  /// bytes are valid only during the call.
  func socketDidRead(_ bytes: UnsafeRawBufferPointer)
  /// The socket has failed, or reached end of file if `error` is nil. The filter must follow up
  /// with ``StreamConnection/endReading(_:)``.
  func socketDidEnd(_ error: StreamError?)
  /// The owner has resumed reading. Buffered bytes may be delivered, but not within this call.
  func ownerReads()
  /// Encodes the owner's bytes, and passes the result to ``StreamConnection/send(_:)``.
  func ownerWrites(_ bytes: UnsafeRawBufferPointer)
  /// The owner will write no more. The filter may still send a closing message.
  func ownerFinishes()
  /// The connection is closed. Called once.
  func didClose()
}

/// Makes connections secure before their owners get them. Loop thread only.
public protocol StreamSecurity: AnyObject {
  /// Installs a filter on a connection that nobody has read from, and has it shake hands.
  ///
  /// - Parameter completion: called once, never from within this call: nil when the connection is
  ///   ready for its owner, or why it is not; then it has been closed. Not called if somebody else
  ///   closes the connection first.
  func secure(_ connection: StreamConnection, completion: @escaping (StreamError?) -> Void)
}
