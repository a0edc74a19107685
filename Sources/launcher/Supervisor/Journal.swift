import ApusBase
import ApusObservability

/// The file in which the launcher notes what it does to the cluster, so that `launcher logs` can
/// show that among the members' lines. A note is written before its action, so it precedes every effect.
final class Journal {
  struct Entry: Equatable {
    /// Nil for a fault of the network.
    let member: String?
    let text: String
    let isFault: Bool
  }

  private var log: MemberLog

  init(_ log: consuming MemberLog) { self.log = log }

  func note(_ text: String, of member: String? = nil, isFault: Bool = false) {
    let now = LogTime.now()
    // The members write their local time in this form too, so the lines can be sorted as text.
    let stamp =
      CalendarTime(now.seconds, zoneOffset: now.zoneOffset).text + "."
      + NumberText.padded(now.nanoseconds / 1000, 6)
    let line: JSONValue = [
      "level": .string(isFault ? "warn" : "info"), "ts": .string(stamp),
      "member": member.map(JSONValue.string), "msg": .string(text),
    ]
    Bytes((line.compactText + "\n").utf8).withUnsafeBytes { log.append($0) }
  }
}

extension Journal.Entry {
  init?(parsing line: String) {
    guard let json = JSONValue(parsing: line), let text = json["msg"]?.text else { return nil }
    self.init(member: json["member"]?.text, text: text, isFault: json["level"]?.text == "warn")
  }
}
