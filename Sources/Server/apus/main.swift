import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusGRPCProxy
import ApusMember
import ApusTCPGateway
import CApusCrash
import Glibc

// The member executable: `apus --help`. All decisions are in the Member module.

apus_report_crashes(ProductVersion.summary)
let arguments = ProcessInput.arguments
if let answer = ShellCompletion.answer(arguments) {
  print(answer, terminator: "")
  exit(0)
}
if arguments.first == "gateway" { exit(GatewayProgram.run(arguments)) }
if arguments.first == "grpc-proxy" { exit(GRPCProxyProgram.run(arguments)) }
let environment = ProcessEnvironment.variables
let outcome =
  ContainerStart(arguments: arguments, environment: environment)?
  .parse(readFile: ProcessEnvironment.readFile, defaultHost: ProcessEnvironment.defaultHost)
  ?? MemberConfiguration.parse(
    arguments: arguments, environment: environment, readFile: ProcessEnvironment.readFile,
    defaultHost: ProcessEnvironment.defaultHost)

switch outcome {
case .exit(let message): exit(message.report())
case .start(let configuration, let records): exit(MemberProgram.run(configuration, records))
}
