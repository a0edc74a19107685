import ApusBase
import ApusCertificates
import ApusConfiguration
import ArgumentParser

struct EnvCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "env",
    abstract: "Print the settings for apusctl and etcdctl as shell commands.",
    discussion: """
      Prints the members' URLs, and with `tls: auto` also the client's certificate.

      Examples:

        eval "$(launcher env)"
      """)

  @OptionGroup var cluster: ClusterOption

  func run() throws {
    let file = try cluster.load()
    var lines = ["export ETCDCTL_ENDPOINTS=" + FolderSettings.quoted(file.clientEndpoints)]
    if let path = file.clientCertificates?.path {
      do { lines += try FolderSettings(folder: path).lines(.env) } catch {
        throw failure("\(error); `launcher start` creates the certificates")
      }
    }
    for line in lines { printNote(line) }
  }
}

extension ClusterFile {
  var clientEndpoints: String {
    members.map(\.clientURL)
      .map { EtcdURL(scheme: $0.scheme, host: $0.dialedHost, port: $0.port).description }
      .joined(separator: ",")
  }
}
