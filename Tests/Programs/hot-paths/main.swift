// Drives the hot paths N times on one thread, without network or disk waits, so that the instructions
// of each can be counted: hot-paths PATH COUNT. Tests/Process/Budget/budget.py compares two counts.

import Glibc

guard CommandLine.arguments.count == 3, let count = Int(CommandLine.arguments[2]) else {
  print("usage: hot-paths match|client COUNT")
  exit(2)
}
switch CommandLine.arguments[1] {
case "match": MatchPath().run(count)
case "client": try ClientPath().run(count)
default:
  print("no such path")
  exit(2)
}
