public import ApusConfiguration

extension MemberDirectory {
  /// Exists once it is proved that the member must not use its ID again.
  public var retirementMark: String { member + "/retired" }
}
