import ApusBackup
import ApusCommandKit

extension LogPosition {
  var json: JSONObject {
    var object = JSONObject()
    object.number("revision", revision)
    object.string("time", TimeText.precise(time))
    object.number("raftIndex", index)
    return object
  }
}

extension RestorableRange {
  var json: JSONObject {
    var object = JSONObject()
    object.raw("first", first.json.closed)
    object.raw("last", last.json.closed)
    return object
  }
}
