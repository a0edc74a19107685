import ApusBase
import ApusClientAPI
import ApusCommandKit
import ApusConfiguration
import ApusGRPCProxy
import ApusMember
import ApusObservability
import ApusTCPGateway
import CApusCrash
import Glibc

// The member executable: `apus --help`. All decisions are in the Member module.

apus_report_crashes(ProductVersion.summary)
// A Go program such as etcd survives these (`sigtable` in Go's runtime/sigtab_linux_generic.go).
// A write beyond the limit for the size of a file then fails with an error, which is handled.
let harmless = [SIGUSR1, SIGUSR2, SIGPIPE, SIGALRM, SIGXCPU, SIGXFSZ, SIGVTALRM, SIGPROF, SIGIO]
for number in harmless + [SIGPWR] + Array(__libc_current_sigrtmin()...__libc_current_sigrtmax()) {
  signal(number, SIG_IGN)
}
let arguments = ProcessInput.arguments
if let answer = ShellCompletion.answer(arguments) {
  print(answer, terminator: "")
  exit(0)
}
if arguments.first == "gateway" { exit(GatewayProgram.run(arguments)) }
if arguments.first == "grpc-proxy" { exit(GRPCProxyProgram.run(arguments, rpcs: GRPCMetrics.api)) }
let isCheck = arguments.first == "check"
let flags = isCheck ? Array(arguments.dropFirst()) : arguments
let environment = ProcessEnvironment.variables
let outcome =
  ContainerStart(arguments: flags, environment: environment)?
  .parse(readFile: ProcessEnvironment.readFile, defaultHost: ProcessEnvironment.defaultHost)
  ?? MemberConfiguration.parse(
    arguments: flags, environment: environment, readFile: ProcessEnvironment.readFile,
    defaultHost: ProcessEnvironment.defaultHost)

switch outcome {
case .exit(let message): exit(message.report())
case .start(let configuration, let records):
  exit((isCheck ? SettingsCheck.run : MemberProgram.run)(configuration, records))
}
