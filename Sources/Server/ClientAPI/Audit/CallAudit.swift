import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import EtcdAPI
import StoreActor

/// Follows one ``Call`` from its request to its end, and logs it. gRPC, JSON, WebSockets and the web UI
/// all make such calls, so this covers every way in.
final class CallAudit {
  /// A client needs no login to choose a name, so the server log takes only this much of it.
  private static let loggedNameBytesMax = 256

  private var request: AuditedRequest
  private var outcome = AuditedOutcome()
  private var caller: AuthCaller?
  /// The watchers that the store has yet to create or refuse, which it does in order.
  private var watchers = FirstInFirstOut<AuditedRequest>()
  /// Why a step of a lock or an election has failed. Their status does not preserve that.
  var cause: EtcdError?

  init(_ method: APIMethod, _ message: UnsafeRawBufferPointer) {
    request = AuditedRequest(method, message)
  }

  /// Must run before the call takes effect, because that may end its own token.
  func identifyCaller(of call: Call) {
    if caller?.isAnonymous ?? true { caller = try? call.pipeline.callers.caller(of: call) }
  }

  func responded(_ first: Bytes, rest: ArraySlice<Bytes>, to call: Call) {
    outcome.read(first, rest: rest, of: call.method)
    if request.mayDelete, call.method == .txn, rest.isEmpty { outcome.countDeletions(in: first) }
  }

  func ended(_ call: Call, code: Int, failure: String?) {
    if code != 0 {
      outcome.error = cause ?? EtcdError(StatusCode(rawValue: code) ?? .unknown, failure ?? "")
    }
    if caller == nil { identifyCaller(of: call) }
    if call.method == .authenticate, code != 0 {
      request.hidePassword(users: call.pipeline.member.storeStatus.auth)
    }
    guard call.method == .watch else { return log(call, request, outcome) }
    while let watcher = watchers.popFirst() { log(call, watcher, outcome) }
  }

  // MARK: - Watch streams have one line for each watcher

  func watcherRequested(_ create: WatchCreate) { watchers.append(AuditedRequest(watching: create)) }

  func watcherAnswered(_ output: WatchOutput, on call: Call) {
    switch output {
    case .created(_, let revision):
      if let watcher = watchers.popFirst() {
        log(call, watcher, AuditedOutcome(revision: revision))
      }
    case .refused(let reason, _):
      let denials: [EtcdError] = [
        .permissionDenied, .userEmpty, .invalidAuthToken, .authRevisionOld,
      ]
      let error =
        denials.first { reason.hasSuffix($0.message) } ?? EtcdError(.invalidArgument, reason)
      if let watcher = watchers.popFirst() { log(call, watcher, AuditedOutcome(error: error)) }
    case .denied where call.method == .watch:
      log(call, AuditedRequest(watching: nil), AuditedOutcome(error: .permissionDenied))
    default: break
    }
  }

  // MARK: - Lines

  private func log(_ call: Call, _ request: AuditedRequest, _ outcome: AuditedOutcome) {
    var result = outcome.result(isChange: request.level != .all)
    if result == .failed, outcome.error == .userNotFound, isStranger(call) { result = .denied }
    if call.method.concernsAccess { writeServerLog(call, result) }
    guard let audit = call.pipeline.audit, result == .denied || audit.includes(request.level) else {
      return
    }
    var line = AuditLine(isBrief: result == .denied || result == .failed)
    line.add("member", audit.memberName)
    describeCaller(of: call, in: &line)
    line.add("method", call.method.name.method)
    request.describe(in: &line, succeeded: outcome.succeeded(call.method))
    line.add("result", result.rawValue)
    outcome.describe(in: &line, call.method)
    audit.file.write(line)
  }

  /// A caller whose certificate names no user gets the same error as root does for a wrong name.
  private func isStranger(_ call: Call) -> Bool {
    !call.pipeline.member.storeStatus.auth.isAdmin(caller ?? .anonymous)
  }

  private func describeCaller(of call: Call, in line: inout AuditLine) {
    let proof: String
    if call.method == .authenticate {
      line.add("user", outcome.error == nil ? request.fields.first?.value ?? "" : "")
      proof = "password"
    } else if let caller, !caller.isAnonymous {
      line.add("user", bytes: caller.name.bytes)
      proof =
        switch caller.proof {
        case .revision: "jwt"
        case .simpleToken: "token"
        case .certificate: "certificate"
        }
    } else {
      line.add("user", "")
      proof = caller == nil ? "invalid-token" : "none"
    }
    line.add("proof", proof)
    if proof != "certificate", let name = call.connection?.certificateName, !name.isEmpty {
      line.add("certificate", bytes: name.bytes)
    }
    line.add("address", call.clientAddress)
  }

  private func writeServerLog(_ call: Call, _ result: AuditedOutcome.Result) {
    let log = call.pipeline.member.log
    let names = request.fields.map {
      String(decoding: $0.value.utf8.prefix(Self.loggedNameBytesMax), as: UTF8.self)
    }
    if call.method != .authenticate {
      // The log samples each message by itself, so denials cannot crowd out the changes.
      log.info(
        "\(result == .denied ? "denied" : "received") a request to change access",
        ("method", call.method.name.method),
        ("arguments", names),
        ("user", caller?.name.text), ("remote-addr", call.clientAddress),
        ("result", result.rawValue), ("error", outcome.errorText))
    } else if result == .denied {
      log.warn(
        "invalid authentication was requested", ("user", names.first),
        ("remote-addr", call.clientAddress))
    }
  }
}

extension Call {
  /// Only a call that another member has relayed has no connection, so no client can forge this.
  var clientAddress: String {
    connection?.stream.peerAddress ?? metadata(RelayedCall.addressHeader) ?? ""
  }
}
