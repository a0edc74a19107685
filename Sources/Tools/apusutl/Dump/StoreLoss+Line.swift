import ApusBase
import ApusCommandKit
import ApusStorage
import StoreActor

extension StoreLoss {
  /// What is lost, and why.
  var line: String {
    switch self {
    case .value(let key, let revision, let error):
      "lost: the value of \(GoText.quote(key)) at revision \(revision.main): \(error.finding)"
    case .records(let error): "damaged: \(error.finding)"
    }
  }
}

extension BackendError {
  /// The description without its advice, which a list would repeat in every line.
  fileprivate var finding: String {
    switch self {
    case .corrupted(let file, let detail): "\(file): \(detail)"
    case .cutShort(let file, let count, let expected): "\(file) has \(count) of \(expected) bytes"
    case .missing(let file): "\(file) is missing"
    default: description
    }
  }
}
