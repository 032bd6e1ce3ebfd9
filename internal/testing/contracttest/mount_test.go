package contracttest

func mountTable() table {
	return table{
		functions: `
			tmpfs() { mkdir m; mount -t tmpfs -o "$1" small m; }
			entry() { echo "small /opt/row/m tmpfs $1 0 0" >>/etc/fstab; }
			listed() { findmnt --fstab -no OPTIONS /opt/row/m; }
			has() { for option; do findmnt -no OPTIONS m | grep -w "$option" || return; done; }
			find_loop() {
				[ -e /dev/loop-control ] || mknod /dev/loop-control c 10 237
				device=$(losetup -f | cut -d' ' -f1)
				[ -e "$device" ] || mknod "$device" b 7 "${device#/dev/loop}"
			}
			ext4() { find_loop; mkdir m; mkfs.ext4 -q /srv/image 8M; mount -o "loop,$1" /srv/image m; }
			disk() {
				truncate -s 128M /srv/image; "mkfs.$1" -q -L row /srv/image
				find_loop; losetup "$device" /srv/image
			}
			eject() { umount -q m || :; losetup -d "$(losetup -nO NAME -j /srv/image)"; }
			mounts() { listed; mkdir -p m; unshare -m mount /opt/row/m; }
			occupy() { systemd-run -u occupant -p Type=exec --working-directory=/opt/row/m sleep 1d; }`,
		reset: `
			while grep -q ' /opt/row/' /proc/mounts; do umount -lq /opt/row/* /opt/row/m/sub || :; done
			rm -f /srv/image
			echo 'other /mnt/other tmpfs noauto 0 0' >/etc/fstab; chmod 640 /etc/fstab`,
		keeps: `stat -c '%U %a' /etc/fstab; findmnt --fstab /mnt/other`,
		rows: []row{
			{
				name:    "a tmpfs",
				given:   `mkdir m`,
				call:    `mount.mount /opt/row/m small tmpfs options=size=1m,mode=0750,noexec,x-comment,nofail`,
				says:    `"how":"kernel"`,
				witness: `has noexec size=1024k mode=750; prints "small tmpfs" findmnt -nro SOURCE,FSTYPE m`,
			},
			{
				name:    "an entry of fstab with a blank",
				given:   `mkdir 'm n'; echo 'mine /opt/row/m\040n tmpfs size=2m,ro,noauto 0 0' >>/etc/fstab`,
				call:    `mount.mount '/opt/row/m n'`,
				witness: `prints mine findmnt -no SOURCE -O ro 'm n'`,
			},
			{
				name:    "a size in percent",
				given:   `mkdir m`,
				call:    `mount.mount /opt/row/m small tmpfs options=size=1%`,
				witness: `mountpoint m`,
			},
			{
				name: "a missing directory",
				call: `mount.mount /opt/row/m small tmpfs`,
				want: refused,
				says: "no such file",
			},
			{
				name:  "an unknown option",
				given: `mkdir m`,
				call:  `mount.mount /opt/row/m small TMPFS 'options=size=1m, colour=red'`,
				want:  refusedLate,
				says:  "the options size, colour;",
			},
			{
				name:  "a missing device with nofail",
				given: `mkdir m`,
				call:  `mount.mount /opt/row/m /dev/no-such-disk options=nofail`,
				want:  refusedLate,
				says:  "nothing was mounted",
			},
			{
				name:  "another source",
				given: `tmpfs rw`,
				call:  `mount.mount /opt/row/m other tmpfs`,
				want:  refused,
				says:  "small (tmpfs) is mounted",
			},
			{
				name:  "another type",
				given: `tmpfs rw`,
				call:  `mount.mount /opt/row/m small ramfs`,
				want:  refused,
				says:  "small (tmpfs) is mounted",
			},
			{
				name: "a type that the kernel calls otherwise",
				given: `mkdir a m; touch a/f; [ -e /dev/fuse ] || mknod /dev/fuse c 10 229
					printf '#!/bin/sh\nexec bindfs -o subtype=glusterfs "$1" "$2"\n' >helper
					install helper /sbin/mount.glusterfs`,
				call:    `mount.mount /opt/row/m /opt/row/a glusterfs`,
				witness: `test -e m/f; prints fuse.glusterfs findmnt -no FSTYPE m`,
				undo:    `rm /sbin/mount.glusterfs`,
			},
			{
				name:    "a source that names its helper",
				given:   `mkdir a m; touch a/f; [ -e /dev/fuse ] || mknod /dev/fuse c 10 229`,
				call:    `mount.mount /opt/row/m 'bindfs#/opt/row/a' fuse`,
				witness: `test -e m/f`,
			},
			{
				name:    "an option that the kernel shows as its opposite",
				given:   `ext4 barrier=0`,
				call:    `mount.mount /opt/row/m /srv/image ext4 options=barrier=0`,
				want:    unchanged,
				witness: `has nobarrier`,
			},
			{
				name:    "a remount to an option that the kernel shows as its opposite",
				given:   `ext4 rw`,
				call:    `mount.mount /opt/row/m /srv/image ext4 options=remount,barrier=0`,
				witness: `has nobarrier`,
			},
			{
				name:  "an option that is turned off",
				given: `ext4 barrier=0`,
				call:  `mount.mount /opt/row/m /srv/image ext4 options=barrier=1`,
				want:  refused,
				says:  "different options",
			},
			{
				name:  "a label, and a tmpfs is there",
				given: `tmpfs rw`,
				call:  `mount.mount /opt/row/m LABEL=data`,
				want:  refused,
				says:  "small (tmpfs) is mounted",
				guard: true,
			},
			{
				name:    "a read-only bind mount",
				given:   `mkdir a m; touch a/f`,
				call:    `mount.mount /opt/row/m /opt/row/a options=bind,ro`,
				witness: `test -e m/f; test ! -w m; test -w a`,
			},
			{
				name:  "read-only, and a writable bind mount is there",
				given: `mkdir a m; mount --bind a m`,
				call:  `mount.mount /opt/row/m /opt/row/a options=bind,ro`,
				want:  refused,
				says:  "different options",
				guard: true,
			},
			{
				name:  "a bind mount of another directory",
				given: `mkdir a b m; mount --bind b m`,
				call:  `mount.mount /opt/row/m /opt/row/a options=bind`,
				want:  refused,
				says:  "something else",
			},
			{
				name:  "fstab has gained noexec",
				given: `tmpfs rw; entry noexec`,
				call:  `mount.mount /opt/row/m`,
				want:  refused,
				says:  "different options",
			},
			{
				name:  "fstab has lost noexec",
				given: `tmpfs noexec; entry defaults`,
				call:  `mount.mount /opt/row/m`,
				want:  refused,
				says:  "different options",
			},
			{
				name:  "a file system that has become read-only",
				given: `tmpfs ro; entry defaults`,
				call:  `mount.mount /opt/row/m`,
				want:  refused,
				says:  "different options",
			},
			{
				name:  "another size",
				given: `tmpfs size=1m`,
				call:  `mount.mount /opt/row/m small tmpfs options=size=2m`,
				want:  refused,
				says:  "different options",
			},
			{
				name:  "a size, and the default is there",
				given: `tmpfs rw`,
				call:  `mount.mount /opt/row/m small tmpfs options=size=2m`,
				want:  refused,
				says:  "different options",
			},
			{
				name:    "no options",
				given:   `tmpfs noexec,size=1m`,
				call:    `mount.mount /opt/row/m small tmpfs`,
				want:    unchanged,
				witness: `mountpoint m`,
			},
			{
				name:    "a mount that a later one hides",
				given:   `mkdir -p m/sub; mount -t tmpfs small m/sub; mount -t tmpfs top m; mkdir m/sub`,
				call:    `mount.mount /opt/row/m/sub small tmpfs`,
				witness: `not prints "$(stat -c %d m)" stat -c %d m/sub`,
			},
			{
				name:    "a remount keeps restrictions",
				given:   `tmpfs nosuid,noexec`,
				call:    `mount.mount /opt/row/m small options=remount,ro`,
				witness: `has ro nosuid noexec`,
				guard:   true,
			},
			{
				name:    "a remount with the options of fstab",
				given:   `tmpfs noexec; entry nosuid,size=1m`,
				call:    `mount.mount /opt/row/m options=remount,ro,size=2m`,
				witness: `has ro nosuid size=2048k; not has noexec`,
			},
			{
				name:    "a remount keeps other flags",
				given:   `tmpfs sync,lazytime,nosymfollow,noatime,nodiratime`,
				call:    `mount.mount /opt/row/m small options=remount,size=2m`,
				witness: `has size=2048k sync lazytime nosymfollow noatime nodiratime`,
			},
			{
				name:    "a remount to relatime",
				given:   `tmpfs noatime,nodiratime`,
				call:    `mount.mount /opt/row/m small options=remount,relatime`,
				witness: `has relatime nodiratime`,
			},
			{
				name:    "a remount to atime",
				given:   `tmpfs noatime`,
				call:    `mount.mount /opt/row/m small options=remount,atime`,
				witness: `has relatime`,
			},
			{
				name:    "a remount to strictatime",
				given:   `tmpfs relatime`,
				call:    `mount.mount /opt/row/m small options=remount,strictatime`,
				witness: `prints rw findmnt -no VFS-OPTIONS m`,
			},
			{
				name:    "a remount by the program",
				given:   `tmpfs sync,noatime`,
				call:    `mount.mount /opt/row/m small options=remount,relatime,private`,
				witness: `has sync relatime`,
			},
			{
				name:    "a remount drops what fstab lacks",
				given:   `tmpfs sync; entry defaults`,
				call:    `mount.mount /opt/row/m options=remount`,
				witness: `not has sync`,
			},
			{
				name:    "a remount overrides noatime of fstab",
				given:   `tmpfs noatime; entry noatime`,
				call:    `mount.mount /opt/row/m options=remount,relatime`,
				witness: `has relatime`,
			},
			{
				name:    "a remount of a bind mount",
				given:   `mkdir a m; mount --bind a m`,
				call:    `mount.mount /opt/row/m /opt/row/a options=remount,bind,ro`,
				witness: `test ! -w m; test -w a`,
			},
			{
				name:  "a remount that the kernel ignores",
				given: `tmpfs mode=755`,
				call:  `mount.mount /opt/row/m small options=remount,mode=700`,
				want:  refusedLate,
				says:  "different options",
			},
			{
				name:    "a tmpfs",
				given:   `tmpfs rw; entry defaults`,
				call:    `mount.umount /opt/row/m`,
				witness: `not mountpoint m`,
				keeps:   `cat /etc/fstab`,
			},
			{
				name:  "in use",
				given: `tmpfs rw; occupy`,
				call:  `mount.umount /opt/row/m`,
				want:  refusedLate,
				says:  "in use",
				undo:  `systemctl stop occupant`,
			},
			{
				name:    "in use, and lazy",
				given:   `tmpfs rw; occupy`,
				call:    `mount.umount /opt/row/m lazy=true`,
				witness: `not mountpoint m`,
				undo:    `systemctl stop occupant`,
			},
			{
				name:    "two mounts on one directory",
				given:   `tmpfs rw; mount -t tmpfs top m`,
				call:    `mount.umount /opt/row/m`,
				want:    failed,
				says:    "small is still mounted",
				witness: `prints small findmnt -no SOURCE m`,
			},
			{
				name:  "a device instead of its directory",
				given: `mkdir m; touch /dev/disk1; mount -t tmpfs /dev/disk1 m`,
				call:  `mount.umount /dev/disk1`,
				want:  refused,
				says:  "specify its mount point",
			},
			{
				name:    "a missing directory",
				call:    `mount.umount /opt/row/m/none`,
				want:    unchanged,
				witness: `not mountpoint m`,
			},
			{
				name: "the root directory",
				call: `mount.umount /`,
				want: refused,
				says: "cannot unmount the root",
			},
			{
				name:    "a new entry",
				call:    `mount.fstab_add small /opt/row/m tmpfs options=noexec`,
				witness: `prints noexec listed`,
			},
			{
				name:    "other options",
				given:   `entry ro`,
				call:    `mount.fstab_add small /opt/row/m tmpfs options=noexec`,
				witness: `prints noexec listed`,
			},
			{
				name:    "a last line without a line feed",
				given:   `printf 'last /mnt/last tmpfs ro' >>/etc/fstab`,
				call:    `mount.fstab_add small /opt/row/m tmpfs`,
				witness: `prints defaults listed`,
				keeps:   `findmnt --fstab /mnt/last`,
			},
			{
				name:    "an entry in a comment",
				given:   `echo '#small /opt/row/m tmpfs defaults 0 0' >>/etc/fstab`,
				call:    `mount.fstab_add small /opt/row/m tmpfs`,
				witness: `prints defaults listed`,
			},
			{
				name:  "a misspelt option",
				call:  `mount.fstab_add small /opt/row/m tmpfs options=sise=1G`,
				want:  refused,
				says:  "rejects the option sise",
				guard: true,
			},
			{
				name: "a UUID that no device has",
				call: `mount.fstab_add UUID=0b1e8b43-5a0c-4c0e-9d55-1f7f6c1f0000 /opt/row/m ext4`,
				want: refused,
				says: "nofail",
			},
			{
				name: "a missing device of an unknown type",
				call: `mount.fstab_add /dev/sdz9 /opt/row/m ext5`,
				want: refused,
				says: "no such file",
			},
			{
				name:    "a disk",
				given:   `disk ext4; mkdir m`,
				call:    `mount.fstab_add "$(losetup -nO NAME -j /srv/image)" /opt/row/m auto options=noatime,commit=9`,
				witness: `mounts`,
				undo:    `eject`,
			},
			{
				name:    "a mounted disk, by its label",
				given:   `disk ext4; mkdir m; mount "$device" m`,
				call:    `mount.fstab_add LABEL=row /opt/row/m ext4 options=errors=remount-ro`,
				witness: `prints errors=remount-ro listed`,
				undo:    `eject`,
			},
			{
				name:  "a disk of another type",
				given: `disk ext4`,
				call:  `mount.fstab_add LABEL=row /opt/row/m xfs`,
				want:  refused,
				says:  "has the type ext4, not xfs",
				undo:  `eject`,
			},
			{
				name:    "a disk that another host has mounted",
				given:   `disk ext4; debugfs -w -R 'feature needs_recovery' "$device"`,
				call:    `mount.fstab_add LABEL=row /opt/row/m ext4`,
				witness: `listed`,
				keeps:   `cksum /srv/image`,
				undo:    `eject`,
				guard:   true,
			},
			{
				name:    "options that exclude each other",
				given:   `disk ext4`,
				call:    `mount.fstab_add LABEL=row /opt/row/m ext4 options=data=ordered,journal_async_commit`,
				want:    refusedLate,
				says:    "the kernel cannot mount it",
				witness: `mkdir m; not mount -o data=ordered,journal_async_commit LABEL=row m`,
				undo:    `eject`,
			},
			{
				name:    "a subvolume",
				given:   `disk btrfs; mkdir m; mount "$device" m; btrfs subvolume create m/s; umount m`,
				call:    `mount.fstab_add LABEL=row /opt/row/m btrfs options=subvol=s,compress=zstd`,
				witness: `mounts`,
				undo:    `eject`,
			},
			{
				name:  "a missing subvolume",
				given: `disk btrfs`,
				call:  `mount.fstab_add LABEL=row /opt/row/m btrfs options=subvol=none`,
				want:  refusedLate,
				says:  "the kernel cannot mount it",
				undo:  `eject`,
			},
			{
				name:  "a file as the mount point",
				given: `touch m`,
				call:  `mount.fstab_add small /opt/row/m tmpfs`,
				want:  refused,
				says:  "is a directory",
			},
			{
				name:  "two spellings of one mount point",
				given: `printf 'a /opt/row/m/ tmpfs\nb /opt/row/m tmpfs\n' >>/etc/fstab`,
				call:  `mount.fstab_add small /opt/row/m tmpfs`,
				want:  refused,
				says:  "mount.fstab_remove",
				guard: true,
			},
			{
				name:    "two entries of one mount point",
				given:   `printf 'a /opt/row/m/ tmpfs\nb /opt/row/m tmpfs\n' >>/etc/fstab`,
				call:    `mount.fstab_remove /opt/row/m`,
				witness: `not grep /opt/row/m /etc/fstab`,
				guard:   true,
			},
			{
				name: "the system's libraries",
				call: `mount.fstab_add small /usr/lib tmpfs`,
				want: refused,
				says: "would hide them",
			},
			{
				name: "the agent's state",
				call: `mount.fstab_add small /var tmpfs options=nofail`,
				want: refused,
				says: "would hide them",
			},
			{
				name:  "the root file system",
				given: `echo 'overlay / overlay defaults 0 0' >>/etc/fstab`,
				call:  `mount.fstab_remove /`,
				want:  refused,
				says:  "needs / to start",
			},
			{
				name:  "two entries",
				given: `entry ro; entry rw`,
				call:  `mount.fstab_add small /opt/row/m tmpfs`,
				want:  refused,
				says:  "several entries",
			},
			{
				name:    "a mounted entry",
				given:   `tmpfs rw; entry rw`,
				call:    `mount.fstab_remove /opt/row/m/`,
				witness: `not listed`,
				keeps:   `findmnt m`,
			},
			{
				name:    "one swap file of two",
				given:   `printf '%s none swap noauto 0 0\n' /a /b >>/etc/fstab`,
				call:    `mount.fstab_remove none /a`,
				witness: `not findmnt --fstab --source /a`,
				keeps:   `findmnt --fstab --source /b`,
			},
		},
	}
}
