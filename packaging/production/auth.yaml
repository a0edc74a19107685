# The users of a production cluster. Keep this file the same on all members.
users:
  # It has no password, because a login by certificate also works without a quorum.
  - {name: root, roles: [root]}
