package mount

import (
	"testing"

	"dominion/call"
	"dominion/internal/sys/mountinfo"
)

func TestOptionsAreComparedInTheKernelsSpelling(t *testing.T) {
	const nfs, btrfs = "rw,vers=4.2,rsize=524288,hard", "rw,compress=zstd:3,subvol=/@home"
	for _, tt := range []struct{ kind, flags, super, options, want string }{
		{"nfs4", "rw", nfs, "vers=4,soft,hard", ""},
		{"nfs4", "rw", nfs, "rsize=1048576,intr", "intr, rsize"},
		{"nfs4", "rw", nfs, "vers=3", "conflict"},
		{"nfs4", "rw", nfs, "soft", "conflict"},
		{"btrfs", "rw", btrfs, "compress=zstd,subvol=@home", ""},
		{"btrfs", "rw", btrfs, "subvol=@", "conflict"},
		{"tmpfs", "rw", "rw,size=1024k,uid=7", "size=1048000,uid=ann,mode=01777", "uid"},
		{"ext4", "rw", "ro", "defaults", "conflict"},
		{"ext4", "rw", "rw,discard", "nodiscard", "conflict"},
		{"ext4", "rw", "rw,nobarrier", "barrier=0", "barrier"},
		{"ext4", "rw", "rw,nobarrier", "barrier=1", "conflict"},
		{"ext4", "rw,relatime", "rw", "noatime", "conflict"},
		{"iso9660", "ro", "ro", "defaults", ""},
		{"fuse.sshfs", "rw,nosuid,nodev", "rw", "defaults", ""},
		{"fuse.sshfs", "rw,nosuid,nodev", "rw", "ro", "conflict"},
	} {
		o, err := machine{}.prepare(&mountIn{Source: "x", Options: tt.options})
		must(t, err)

		got, err := compareOptions(&mountinfo.Mount{Type: tt.kind, Options: tt.flags, Super: tt.super}, o)
		if err != nil && call.CodeOf(err) == call.Conflict {
			got = "conflict"
		}
		if got != tt.want {
			t.Errorf("compareOptions(%+v) = %q, %v", tt, got, err)
		}
	}
}

func TestTypeMattersOnlyWithoutDeviceOrServer(t *testing.T) {
	for _, tt := range []struct {
		source, shown, wanted string
		differs               bool
	}{
		{"files:/home", "nfs4", "nfs", false},
		{"files:volume", "fuse.glusterfs", "glusterfs", false},
		{"//files/home", "cifs", "smb3", false},
		{"/dev/sdb1", "fuseblk", "ntfs-3g", false},
		{"none", "tmpfs", "ramfs,tmpfs", false},
		{"none", "tmpfs", "auto", false},
		{"none", "tmpfs", "ramfs", true},
	} {
		if got := isOtherType(&mountinfo.Mount{Source: tt.source, Type: tt.shown}, tt.wanted); got != tt.differs {
			t.Errorf("isOtherType(%+v) = %t", tt, got)
		}
	}
}

func FuzzCompareOptions(f *testing.F) {
	f.Add("ro,size=1kk,mode=0755,soft,hard")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := compareOptions(&mountinfo.Mount{Super: text}, options{}); err != nil {
			t.Errorf("%q contradicts a request without options: %v", text, err)
		}
	})
}
