"""All stories by their names."""

from . import followers, sole, tools

STORIES = {
    "restart": sole.Restart,
    "first-start": sole.FirstStart,
    "wal-dir": sole.SeparateWAL,
    "takeover": sole.Takeover,
    "way-back": sole.WayBack,
    "back-from-etcd": sole.BackFromEtcd,
    "backup": sole.Backup,
    "forced-start": sole.ForcedStart,
    "defrag": tools.Defrag,
    "export": tools.Export,
    "save": tools.Save,
    "offline-save": tools.OfflineSave,
    "snapshot-restore": tools.SnapshotRestore,
    "backup-restore": tools.BackupRestore,
    "install": followers.Install,
    "repair": followers.Repair,
    "rejoin": followers.Rejoin,
}
