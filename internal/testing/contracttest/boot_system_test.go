//go:build system

package contracttest

import "testing"

// checkBootAfterFstabAdd offers good and bad entries, and restarts the machine with those that were accepted. systemd
// ignores the entries of devices in a container, so the rows of the module mount have those.
func checkBootAfterFstabAdd(t *testing.T) {
	t.Parallel()
	m := startMachine(t, table{})
	m.mustRun(t, "the entries", `
		add() { dominion call m1 mount.fstab_add "$@"; }
		mkdir from lower; touch file
		add small /mnt/a tmpfs options=size=1m,uid=daemon,gid=staff,mode=0750,noexec
		add /opt/row/from /mnt/b none options=bind,ro
		add overlay /mnt/c overlay options=lowerdir=/opt/row/lower:/opt/row/from
		add proc /proc proc options=hidepid=0
		add small /mnt/later tmpfs options=sise=1G,nofail
		add UUID=0b1e8b43-5a0c-4c0e-9d55-1f7f6c1f0000 /mnt/never ext4 options=noauto
		not add small /mnt/d tmpfs options=sise=1G
		not add small /mnt/d tmpfs options=size=much
		not add small /mnt/d tmpfs options=uid=nobody-at-all
		not add small /mnt/d tmpfs options=remount
		not add small /mnt/d tmpfs options=x-systemd.requires=missing.service
		not add small /mnt/d tmpsf
		not add small /opt/row/file tmpfs
		not add small /etc tmpfs
		not add /opt/row/file /mnt/d none options=bind
		not add /opt/row/file /mnt/d ext4
		not add /opt/row/file none swap
		not add overlay /mnt/d overlay
		not add overlay /mnt/d overlay options=lowerdir=/missing:/opt/row/from
		not add missing /mnt/d fuse.missing`)

	m.box.Kill()
	m.box.Boot()
	m.mustRun(t, "the machine after its boot", `
		systemctl is-active local-fs.target; systemctl is-active ssh
		for point in a b c; do mountpoint /mnt/$point; done
		await dominion ping m1`)
}
