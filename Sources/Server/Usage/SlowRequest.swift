public import ApusBase

/// One row of the usage view `slow`, which docs/http.md describes.
public struct SlowRequest: Equatable, Sendable {
  public struct Step: Equatable, Sendable {
    public let name: String
    public let meaning: String
    public let took: Duration

    public init(name: String, meaning: String, took: Duration) {
      self.name = name
      self.meaning = meaning
      self.took = took
    }
  }

  public static let view = "slow"
  /// How long a member remembers a request.
  public static let minutes = 10

  public let method: String
  /// The beginning of its first key; empty if it has none.
  public let key: Bytes
  public let client: String
  /// Its gRPC status.
  public let code: Int
  /// The time since its end.
  public let age: Duration
  public let took: Duration
  public let steps: [Step]

  public init(
    method: String, key: Bytes, client: String, code: Int, age: Duration, took: Duration,
    steps: [Step]
  ) {
    self.method = method
    self.key = key
    self.client = client
    self.code = code
    self.age = age
    self.took = took
    self.steps = steps
  }

  public static func report(_ requests: [SlowRequest]) -> JSONValue {
    ["view": .string(view), "requests": .array(requests.map(\.json))]
  }

  public static func requests(in report: JSONValue) -> [SlowRequest]? {
    report["requests"]?.elements?.map(SlowRequest.init(json:))
  }

  private var json: JSONValue {
    let steps = steps.map { step -> JSONValue in
      ["name": .string(step.name), "meaning": .string(step.meaning), "took_us": step.took.json]
    }
    return [
      "method": .string(method), "key": .base64(key), "client": .string(client),
      "code": .int(code), "age_us": age.json, "took_us": took.json, "steps": .array(steps),
    ]
  }

  private init(json: JSONValue) {
    method = json["method"]?.text ?? ""
    key = json["key"]?.decodedBase64 ?? []
    client = json["client"]?.text ?? ""
    code = json["code"]?.integer() ?? 0
    age = Duration(json: json["age_us"])
    took = Duration(json: json["took_us"])
    steps = (json["steps"]?.elements ?? []).map {
      Step(
        name: $0["name"]?.text ?? "", meaning: $0["meaning"]?.text ?? "",
        took: Duration(json: $0["took_us"]))
    }
  }
}

extension Duration {
  fileprivate var json: JSONValue { .int(wholeNanoseconds / 1000) }

  fileprivate init(json: JSONValue?) { self = .microseconds(json?.integer(as: Int64.self) ?? 0) }
}
