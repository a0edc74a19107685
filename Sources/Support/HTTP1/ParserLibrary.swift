// The calls in which http-parser and its successor llhttp differ. Package.swift chooses one of them.

import ApusHTTP

#if canImport(CApusLLHTTP)
  import CApusLLHTTP

  typealias LibraryParser = llhttp_t
  typealias LibraryCallbacks = llhttp_settings_t

  extension UnsafeMutablePointer<LibraryParser> {
    func start(isServer: Bool) { llhttp_init(self, isServer ? HTTP_REQUEST : HTTP_RESPONSE, nil) }

    var method: String { String(cString: llhttp_method_name(.init(UInt32(pointee.method)))) }
    var keepsAlive: Bool { llhttp_should_keep_alive(self) != 0 }

    /// A `count` of 0 stands for the end of the connection.
    func parse(
      _ start: UnsafePointer<CChar>, count: Int, callbacks: UnsafePointer<LibraryCallbacks>
    ) -> HTTP1Error? {
      pointee.settings = UnsafeMutableRawPointer(mutating: callbacks)
      defer { pointee.settings = nil }
      switch count == 0 ? llhttp_finish(self) : llhttp_execute(self, start, count) {
      case HPE_OK: return nil
      case HPE_INVALID_EOF_STATE: return .unexpectedEnd
      // llhttp_finish sets no reason when a callback stops it.
      default: return .malformed(pointee.reason.map { String(cString: $0) } ?? "invalid message")
      }
    }
  }
#else
  import CApusHTTPParser

  typealias LibraryParser = http_parser
  typealias LibraryCallbacks = http_parser_settings

  extension UnsafeMutablePointer<LibraryParser> {
    func start(isServer: Bool) { http_parser_init(self, isServer ? HTTP_REQUEST : HTTP_RESPONSE) }

    var method: String { String(cString: http_method_str(.init(UInt32(pointee.method)))) }
    var keepsAlive: Bool { http_should_keep_alive(self) != 0 }

    /// A `count` of 0 stands for the end of the connection.
    func parse(
      _ start: UnsafePointer<CChar>, count: Int, callbacks: UnsafePointer<LibraryCallbacks>
    ) -> HTTP1Error? {
      let used = http_parser_execute(self, callbacks, start, count)
      switch http_errno(UInt32(pointee.http_errno)) {
      case HPE_OK:
        return used == count ? nil : .malformed("bytes after the last message of the connection")
      case HPE_INVALID_EOF_STATE: return .unexpectedEnd
      case let code: return .malformed(String(cString: http_errno_description(code)))
      }
    }
  }
#endif
