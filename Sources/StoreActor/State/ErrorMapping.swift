import ApusBase
public import EtcdAPI

// The only mapping from the store's errors to the errors that clients receive.

extension EtcdError {
  /// An error of an unknown type is reported as an internal error.
  public init(catching error: any Error) {
    self =
      switch error {
      case let error as EtcdError: error
      case let error as KVError: EtcdError(error)
      case let error as LeaseError: EtcdError(error)
      default: EtcdError(.internal, "\(error)")
      }
  }

  public init(_ error: KVError) {
    self =
      switch error {
      case .keyNotProvided: .keyNotProvided
      case .keyNotFound: .keyNotFound
      case .valueProvided: .valueProvided
      case .leaseProvided: .leaseProvided
      case .leaseNotFound: .leaseNotFound
      case .compacted: .compacted
      case .futureRevision: .futureRevision
      case .tooManyOps: .tooManyOperations
      case .duplicateKey: .duplicateKey
      case .invalidSortOption: .invalidSortOption
      // With this code etcd's clients repeat a read at their next endpoint.
      case .damagedValue:
        EtcdError(
          .unavailable,
          "apus: the response needs a value that is damaged in this member's store; use another member"
        )
      }
  }

  public init(_ error: LeaseError) {
    self =
      switch error {
      case .notFound: .leaseNotFound
      case .exists: .leaseExists
      case .ttlTooLarge: .leaseTTLTooLarge
      case .notPrimary: .notPrimaryLessor
      }
  }

  public init(_ error: MembershipError) {
    self =
      switch error {
      case .idRemoved, .idNotFound: .memberNotFound
      case .idExists: .memberExists
      case .peerURLExists: .peerURLExists
      case .notLearner: .memberNotLearner
      case .tooManyLearners: .tooManyLearners
      case .malformed(let reason): EtcdError(.internal, reason)
      }
  }
}

extension EtcdError {
  public static func undecodable(_ error: any Error) -> EtcdError {
    EtcdError(.internal, "grpc: error unmarshalling request: \(error)")
  }
}
