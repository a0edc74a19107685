import ApusBase
import ApusCompatibility
import CApusCrash

extension Program {
  /// The release of etcd's tools whose forms these are.
  public static let version = Release.own.description
  public static let apiVersion = Release.own.minorText

  /// Runs this process's command line, and ends it.
  ///
  /// - Parameter alias: the name of etcd's tool, which help and errors use if the program was called by it.
  public static func main(
    _ name: String, alias: String,
    _ make: (_ name: String, Console, _ environment: [String: String]) -> Program
  ) -> Never {
    apus_report_crashes(ProductVersion.summary)
    ProcessInput.ignoreClosedPipes()
    let program = make(
      ProcessInput.programName == alias ? alias : name, .standard, ProcessEnvironment.variables)
    MainThread.run(program, ProcessInput.words)
  }
}
