import ApusBase
import ApusHTTP

/// Whose pages may have a browser change something through the JSON gateway.
///
/// A browser sends a request for any page that it shows, and with it the certificate that the operator has
/// installed for the page at `/ui`. As long as nobody has said with `--cors` whom to trust, such a request may read and
/// not change. What is no browser does not send these headers.
///
/// Browsers tell the site only to `https` and `localhost`. On other ports the origin has to do: it may also be that of a
/// proxy in front of this member, so it counts only where `--cors` names others.
struct CrossSiteRule {
  let settings: HTTPSettings

  static let refusal = GRPCStatus(
    .permissionDenied,
    "apus: a page of another site may not change anything; name its origin with --cors")

  func refuses(_ method: APIMethod, _ headers: HTTP1Headers) -> Bool {
    guard settings.servesUI, method.changesSomething else { return false }
    let origin = headers.first("origin")
    let isNamed = settings.isCORSGiven && settings.allowedOrigin(origin) != nil
    guard let site = headers.first("sec-fetch-site") else {
      return settings.isCORSGiven && !isNamed && isElsewhere(origin, headers.first("host") ?? "")
    }
    return site == "cross-site" && !isNamed
  }

  private func isElsewhere(_ origin: String?, _ host: String) -> Bool {
    guard let origin else { return false }
    let authority = origin.split(separator: "/").last.map(String.init) ?? ""
    return HTTPSettings.hostName(authority) != HTTPSettings.hostName(host)
  }
}

extension APIMethod {
  var changesSomething: Bool {
    switch self {
    case .range, .rangeStream, .watch, .leaseTimeToLive, .leaseLeases, .memberList, .status, .hash,
      .hashKV, .snapshot, .authStatus, .authenticate, .userGet, .userList, .roleGet, .roleList,
      .leader, .observe, .healthCheck, .healthWatch, .healthList:
      false
    default: true
    }
  }
}
