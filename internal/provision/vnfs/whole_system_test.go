//go:build system

package vnfs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/provision/vnfs"
	"dominion/internal/testing/fleettest/night"
)

// needs skips a test that lacks root or a program.
func needs(t *testing.T, programs ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED owners, devices and capabilities need root")
	}
	for _, p := range append(programs, "getfattr", "getfacl", "getcap") {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("SKIPPED %s is missing; tools/setup.sh installs it", p)
		}
	}
}

// plainFiles fit into every format of tar.
const plainFiles = addInit + `
chmod 755 .; mkdir -p etc usr/bin var/log dev srv/shared
echo n >etc/hostname; : >etc/empty; ln -s usr/bin bin; ln -s /run/nowhere etc/dangling; chown -h 5:6 etc/dangling
echo ping >usr/bin/ping; echo su >usr/bin/su; chown 7:8 usr/bin/su; chmod 6755 usr/bin/su; ln usr/bin/su etc/su
latin=$(printf 'usr/dat\351'); mkdir "$latin"; echo x >"$latin/$(printf 'a\377 b\n"c')"; ln -s "/$latin" etc/latin
chmod 1777 var/log; chmod 2770 srv/shared; mkdir -m 500 srv/closed
`

// gnuFiles need GNU's format or PAX.
const gnuFiles = `
mknod dev/null c 1 3; mknod -m 640 dev/nvme b 259 70000; mkfifo dev/pipe; ln -P bin bin2
long=srv/$(printf '%0200d' 1)/$(printf '%0255d' 2); mkdir "${long%/*}"; echo x >"$long"; ln "$long" var/long; ln -s "/$long" etc/long
chown 3000000000:3000000001 etc/empty; touch -d 1960-01-01 etc/empty
truncate -s 3M var/log/lastlog; echo root | dd of=var/log/lastlog bs=1 seek=292000 conv=notrunc status=none
truncate -s 200K var/log/hole
for i in $(seq 30); do echo $i | dd of=var/log/stripes bs=1 seek=${i}00000 conv=notrunc status=none; done
head -c 1100000 /dev/zero >var/swap; printf SWAPSPACE2 | dd of=var/swap bs=1 seek=4086 conv=notrunc status=none
`

// paxFiles need PAX.
const paxFiles = `
setcap cap_net_raw+ep usr/bin/ping; setfattr -n user.binary -v 0x000aff3d usr/bin/ping; setfattr -n 'user.a=b%25 c' -v x etc
setfattr -n user.empty etc/hostname; setfattr -h -n trusted.link -v y bin; setfattr -n trusted.device -v z dev/null
echo before >srv/shared/before; setfacl -m u:4242:rw,g:adm:r,m:r etc/hostname; setfacl -m g:4343:rwx,d:g:4343:rwx srv/shared
`

// describe is what other programs say about a tree, except for the contents of its files.
const describe = `
all() { find . "$@" -print0 | sort -z; }
all | xargs -0 stat -c '%N %F %a %u:%g %t:%T %Y'
all ! -type d | xargs -0 stat -c '%n %h links, %s bytes'
all | xargs -0 getfattr -h -d -m - -e hex
all ! -type l | xargs -0 getfacl -n
all -type f | xargs -0 getcap
`

// sameTree compares two trees with stat, getfattr, getfacl, getcap, cmp and du.
func sameTree(t *testing.T, want, got string) {
	t.Helper()
	if diff := cmp.Diff(sh(t, want, describe), sh(t, got, describe)); diff != "" {
		t.Errorf("-source +node:\n%s", diff)
	}
	sh(t, want, `find . -type f -size -1000M -print0 | xargs -0 sh -ec 'for f; do cmp "$f" "$0/$f"; done' "$1"`, got)
	const du = `sync -f .; for f in var/log/* var/swap; do [ ! -f $f ] || echo $f $(($(du -k $f | cut -f1) / 64)); done`
	if diff := cmp.Diff(sh(t, want, du), sh(t, got, du)); diff != "" {
		t.Errorf("space in units of 64 KiB, -source +node:\n%s", diff)
	}
}

// arrives imports a source and returns the capsule's directory and what a node unpacks of it.
func arrives(t *testing.T, in vnfs.Import) (capsule, node string) {
	t.Helper()
	s, dir := open(t)
	if _, err := s.Import(t.Context(), "x", in); err != nil {
		t.Fatal(err)
	}
	node = t.TempDir()
	if done, err := s.Unpack(t.Context(), "x", node); err != nil || !done.Verified || len(done.Warnings) > 0 {
		t.Fatalf("Unpack = %+v, %v", done, err)
	}
	return filepath.Join(dir, "vnfs/x"), node
}

func TestDirectoryArrivesWhole(t *testing.T) {
	needs(t, "busybox")
	source := chroot(t, plainFiles+gnuFiles+paxFiles+"ln dev/pipe dev/pipe2; head -c 2M /dev/zero >var/log/dense")
	capsule, node := arrives(t, vnfs.Import{Source: source})
	sameTree(t, source, node)
	const exact = `stat -c %y etc/hostname usr/bin`
	if want, got := sh(t, source, exact), sh(t, node, exact); got != want {
		t.Errorf("the times are %s; want %s", got, want)
	}
	if sum, _, _ := strings.Cut(sh(t, source, "sha256sum var/log/lastlog"), " "); !strings.Contains(read(t, capsule, "rootfs.manifest"), " sha256="+sum) {
		t.Errorf("the manifest lacks the digest %s", sum)
	}
	// Older node scripts use busybox. Pipes and devices are beyond diff.
	for _, tar := range []string{"busybox tar", "tar --warning=no-timestamp"} {
		if said := sh(t, t.TempDir(), tar+` -xzf "$1/rootfs.tar.gz"; diff -r --no-dereference -x dev . "$2"`, capsule, source); said != "" {
			t.Errorf("%s says %s", tar, said)
		}
	}
	// An export and a clone hold the same.
	s, dir := open(t)
	if _, err := s.Import(t.Context(), "a", vnfs.Import{Source: capsule}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Clone(t.Context(), "a", "b"); err != nil {
		t.Fatal(err)
	}
	var exported strings.Builder
	if err := s.Export(t.Context(), "b", &exported, vnfs.Zstd); err != nil {
		t.Fatal(err)
	}
	_, node = arrives(t, vnfs.Import{Source: "-", Stdin: strings.NewReader(exported.String())})
	sameTree(t, source, node)
	sh(t, dir, `gzip </dev/null >>vnfs/b/rootfs.tar.gz`)
	if _, err := s.Import(t.Context(), "c", vnfs.Import{Source: filepath.Join(dir, "vnfs/b")}); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("import of a capsule with a changed image: %v", err)
	}
}

func TestTarsArriveWhole(t *testing.T) {
	needs(t, "bsdtar")
	plain, gnu, pax := chroot(t, plainFiles), chroot(t, plainFiles+gnuFiles), chroot(t, plainFiles+gnuFiles+paxFiles)
	const posix = `tar --format=posix --xattrs -cSf "$1" `
	for name, x := range map[string]struct{ source, command string }{
		"v7":              {plain, `tar --format=v7 -cf "$1" .`},
		"ustar":           {plain, `tar --format=ustar -cf "$1" .`},
		"label":           {plain, `tar -V backup -cf "$1" .`},
		"incremental":     {plain, `tar -g "$1.snar" -cf "$1" .`},
		"global header":   {plain, `tar --format=posix --pax-option=comment=x -cf "$1" .`},
		"appended":        {plain, `tar -cf "$1" --transform=s/ping/su/ usr/bin/ping; tar -rf "$1" . etc/su`},
		"gnu":             {gnu, `tar --format=gnu -cSf "$1" .`},
		"oldgnu":          {gnu, `tar --format=oldgnu --hole-detection=raw -cSf "$1" .`},
		"without -S":      {chroot(t, plainFiles+"truncate -s 3M var/log/lastlog"), `tar -cf "$1" .`},
		"sparse 0.0":      {pax, posix + `--sparse-version=0.0 .`},
		"sparse 0.1":      {pax, posix + `--sparse-version=0.1 .`},
		"sparse 1.0":      {pax, posix + `.`},
		"ACLs as text":    {pax, posix + `--acls --xattrs-exclude='system.*' .`},
		"bsdtar":          {pax, `bsdtar --format=pax -cf "$1" .`},
		"one folder":      {pax, posix + `-C .. "${PWD##*/}"`},
		"LXC":             {pax, posix + `--transform='s,^\.,rootfs,S' . -C /etc passwd`},
		"Perceus":         {pax, posix + `--transform='s,^\.,rootfs,S' --transform=s/^passwd/vmlinuz/ . -C /etc passwd`},
		"packed by hand":  {pax, `mkdir "$1"; tar --format=posix --xattrs -czSf "$1/rootfs.tar.gz" .`},
		"absolute folder": {plain, `tar -P -cf "$1" "$PWD"`},
	} {
		if !night.On() && slices.Contains([]string{"ustar", "oldgnu", "sparse 0.1", "LXC", "absolute folder", "incremental"}, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "source")
			sh(t, x.source, x.command, file)
			_, node := arrives(t, vnfs.Import{Source: file})
			sameTree(t, x.source, node)
		})
	}
}

func TestCompressions(t *testing.T) {
	source := chroot(t, addInit+`mkdir -p BZh etc usr; seq 50000 >etc/numbers`)
	rare := night.Or(nil, []string{"zstd --long=28", "pzstd", "lzma -0", "lz4", "lz4 -l", "lzip -0", "lzop", "compress"})
	for _, command := range append(rare, "cat", "gzip", "bzip2", "zstd", "xz -0") {
		t.Run(command, func(t *testing.T) {
			needs(t, strings.Fields(command)[0])
			file := filepath.Join(t.TempDir(), "source")
			sh(t, source, `tar -cf - BZh etc usr init | `+command+` >"$1"`, file)
			_, node := arrives(t, vnfs.Import{Source: file})
			sh(t, node, `diff -r . "$1"`, source)
			sh(t, node, `truncate -s $(($(stat -c %s "$1") / 2)) "$1"`, file)
			s, _ := open(t)
			if _, err := s.Import(t.Context(), "half", vnfs.Import{Source: file}); err == nil {
				t.Error("half of the file was imported")
			}
		})
	}
}

// The time of an import must not depend on the size of such holes: reading them would take an hour.
func TestHugeSparseFiles(t *testing.T) {
	needs(t, "busybox")
	source := chroot(t, plainFiles+`
truncate -s 9G var/log/empty; truncate -s 8T var/log/lastlog; setfattr -n user.a -v b var/log/lastlog; echo after >var/zz
for i in $(seq 30); do echo $i | dd of=var/log/lastlog bs=1 seek=${i}00000000000 conv=notrunc status=none; done
echo end | dd of=var/log/tail bs=1 seek=9999999999 status=none`)
	same := func(node string) {
		t.Helper()
		sameTree(t, source, node)
		const data = `tail -c 9 var/log/tail; for i in $(seq 30); do dd if=var/log/lastlog bs=1 skip=${i}00000000000 count=4 status=none; done`
		if want, got := sh(t, source, data), sh(t, node, data); got != want {
			t.Errorf("the data is %q; want %q", got, want)
		}
	}
	capsule, node := arrives(t, vnfs.Import{Source: source})
	same(node)
	node = t.TempDir()
	sh(t, node, `tar --xattrs -xzf "$1/rootfs.tar.gz"; cd "$(mktemp -d -p "$2")"; ! busybox tar -xzf "$1/rootfs.tar.gz"`, capsule, t.TempDir())
	same(node)
	file := filepath.Join(t.TempDir(), "source")
	sh(t, source, `tar --xattrs -cSf "$1" .`, file)
	_, node = arrives(t, vnfs.Import{Source: file})
	same(node)
}
