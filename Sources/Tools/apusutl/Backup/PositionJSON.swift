import ApusBackup
import ApusBase

extension LogPosition {
  var json: JSONValue {
    [
      "revision": .int(revision),
      "time": .string(TimeText.precise(time)),
      "raftIndex": .int(index),
    ]
  }
}

extension RestorableRange {
  var json: JSONValue {
    ["first": first.json, "last": last.json]
  }
}
