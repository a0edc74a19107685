import ApusHTTP
import ApusHTTP1

extension OriginPolicy {
  init(settings: HTTPSettings, isSecure: Bool) {
    self.init(
      origins: settings.origins, isCORSGiven: settings.isCORSGiven, isSecure: isSecure,
      servesUI: settings.servesUI)
  }

  func refusesWrite(_ method: APIMethod, _ headers: HTTP1Headers) -> Bool {
    method.changesSomething && refusesWrite(headers)
  }
}
