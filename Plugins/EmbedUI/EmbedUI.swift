import Foundation
import PackagePlugin

/// Compiles the files of the web UI into the program, so that a member needs no files beside it.
@main
struct EmbedUI: BuildToolPlugin {
  func createBuildCommands(context: PluginContext, target: any Target) throws -> [Command] {
    let script = context.package.directoryURL.appending(path: "scripts/support/embed-ui")
    let folder = target.directoryURL.appending(path: "UI")
    let files = try FileManager.default.contentsOfDirectory(atPath: folder.path)
      .filter { !$0.hasPrefix(".") }.sorted().map { folder.appending(path: $0) }
    let output = context.pluginWorkDirectoryURL.appending(path: "UIFiles.swift")
    return [
      .buildCommand(
        displayName: "Embedding the web UI", executable: script,
        arguments: ([output] + files).map(\.path), inputFiles: files, outputFiles: [output])
    ]
  }
}
