import ApusBase
import ApusClientAPI
import ApusDiagnosis
import ApusHTTP
import ApusUsage
import EtcdAPI

/// Runs the checks of `apusctl doctor` on the measurements that the web UI has gathered.
struct CheckupPage {
  private static let figuresBytesMax = 16 << 20

  let server: ServerHandle

  func serve(_ exchange: HTTPExchange) {
    do throws(EtcdError) {
      try server.requireUser(exchange)
    } catch {
      return exchange.respond(JSONStatus.response(GRPCStatus(error)))
    }
    exchange.handler = BodyReader(bytesMax: Self.figuresBytesMax) { figures in
      guard let figures else {
        return exchange.respond(
          PageResponse(error: 413, "apus: the checkup request lists too many members"))
      }
      judge(figures, for: exchange)
    }
  }

  /// The metrics of ten members are a megabyte, so they are read on another thread.
  private func judge(_ figures: Bytes, for exchange: HTTPExchange) {
    server.runAside(.json) {
      JSONValue(parsing: String(decoding: figures, as: UTF8.self))
        .flatMap { ClusterFigures(page: $0) }.map { Bytes(Checkup($0).json.compactText.utf8) }
    } then: { json in
      exchange.respond(
        json.map { PageResponse(status: 200, contentType: "application/json", bytes: $0) }
          ?? PageResponse(
            error: 400, "apus: the checkup request is malformed, or has over 64 members"))
    }
  }
}

// MARK: - The page's figures

extension ClusterFigures {
  /// Some checks compare each member with each other one.
  private static let membersMax = 64

  /// Reads what `examination.js` sends, which includes unchanged responses of the API.
  init?(page: JSONValue) {
    guard let members = page["members"]?.elements, let time = page["time"]?.double,
      let window = page["window"]?.double, members.count <= Self.membersMax
    else { return nil }
    self.init(
      members: members.map { MemberFigures(page: $0) },
      keys: KeySample(page: page).map { .success($0) }
        ?? .failure(Unseen(page["usageFailure"]?.text ?? "no usage report")),
      time: time, window: window)
  }
}

extension MemberFigures {
  fileprivate init(page: JSONValue) {
    let status = page["status"].map { Status(page: $0) }
    self.init(
      id: page["id"]?.unsigned ?? 0, name: page["name"]?.text ?? "",
      endpoint: page["endpoint"]?.text ?? "",
      status: status.map { .success($0) } ?? .failure(Unseen(page["failure"]?.text ?? "")))
    isLearner = page["isLearner"]?.flag ?? false
    isOpaque = page["isOpaque"]?.flag ?? false
    answerTime = page["answerTime"]?.double
    metrics = page["metrics"]?.text.map { Metrics(text: $0) }
    earlier = page["earlier"]?.text.map { Metrics(text: $0) }
    metricsFailure = page["metricsFailure"]?.text
    slowRequests = page["slow"].flatMap(SlowRequest.requests)
    if let date = page["date"]?.text, let sent = page["sent"]?.double,
      let received = page["received"]?.double
    {
      clockLead = Self.clockLead(date: date, sent: sent, received: received)
    }
  }
}

extension MemberFigures.Status {
  fileprivate init(page: JSONValue) {
    self.init()
    cluster = page["header"]?["cluster_id"]?.unsigned ?? 0
    version = page["version"]?.text ?? ""
    leader = page["leader"]?.unsigned ?? 0
    term = page["raftTerm"]?.unsigned ?? 0
    index = page["raftIndex"]?.unsigned ?? 0
    appliedIndex = page["raftAppliedIndex"]?.unsigned ?? 0
    revision = Int64(clamping: page["header"]?["revision"]?.unsigned ?? 0)
    size = Int64(clamping: page["dbSize"]?.unsigned ?? 0)
    sizeInUse = Int64(clamping: page["dbSizeInUse"]?.unsigned ?? 0)
    errors = page["errors"]?.elements?.compactMap(\.text) ?? []
  }
}

extension KeySample {
  /// More reports than any cluster has members are ignored, so that their sum cannot overflow.
  private static let reportsMax = 64

  fileprivate init?(page: JSONValue) {
    guard let space = page["space"].flatMap(UsageReport.init(json:)) else { return nil }
    let writes = (page["writes"]?.elements ?? []).prefix(Self.reportsMax)
      .compactMap(UsageReport.init(json:))
    self.init(space: space, writes: UsageReport(summing: writes, for: UsageRequest(.writes)))
  }
}

extension JSONValue {
  /// A number, as JSON has it.
  fileprivate var double: Double? {
    if case .number(let digits) = self { Double(digits) } else { nil }
  }

  /// A number of 64 bits, which the API writes as text.
  fileprivate var unsigned: UInt64? { text.flatMap { UInt64($0) } ?? integer() }
}
