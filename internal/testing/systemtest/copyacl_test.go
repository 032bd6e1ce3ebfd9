//go:build system

package systemtest_test

import (
	"os"
	"os/exec"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// aclScript makes two equal folders with old files, and lets $1 change them. Dominion writes into one and cp into the
// other. Then it compares their owners, modes and ACLs.
const aclScript = `
umask 022
cd "$(mktemp -d -p "$HOME")"
mkdir -p src/tree/a/b src/old
for i in $(seq 40); do echo $i >src/tree/a/b/$i; echo $i >src/old/$i; done
head -c 300000 /dev/urandom | tee src/tree/a/large >src/old/large
echo new >src/small
chmod 640 src/old/*

for top in ours theirs; do
	for old in $top/old $top/single $top/m01$PWD/src/old; do
		mkdir -p $old
		for name in $(ls src/old); do echo before >$old/$name; done
		chmod 640 $old/*
		setfacl -m u:4002:r,g::- $old/*2
	done
	find $top -type d -exec sh -ec "$1" sh {} +
done
ours=$PWD/ours

dominion copy src/tree m01:$ours/tree
dominion copy src/old m01:$ours/old
cp -r src/tree src/old theirs/
dominion copy src/tree m01:$ours/tree --dry-run | grep 'changed: false'

dominion copy src/small m01:$ours/small
dominion copy src/small m01:$ours/single/1
dominion call m01 file.write $ours/written content=new
dominion call m01 file.write $ours/single/2 content=new
dominion call m01 file.append $ours/single/3 content=new exact=true
dominion call m01 file.mkdir $ours/made/below parents=true
dominion func m01 call copyfile open $ours/func/new
dominion func m01 call copyfile open $ours/single/4
mkdir theirs/made theirs/made/below theirs/func
chmod g-w theirs/made theirs/made/below theirs/func # The documented mode is 0755.
for name in small written func/new single/1 single/2 single/3 single/4; do cp src/small theirs/$name; done

dominion call m01 file.write $ours/explicit content=new mode=0666
cp src/small theirs/explicit
chmod 666 theirs/explicit

dominion fetch m01:$PWD/src ours
cp -r src theirs/m01$PWD/

for top in ours theirs; do (cd $top; find . | sort | xargs getfacl -n) >$top.acl; done
diff -U6 theirs.acl ours.acl
`

func TestFleetWrittenFilesGetTheRightsThatCpGives(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("setfacl"); err != nil || os.Geteuid() != 0 {
		t.Skipf("SKIPPED %s: it needs root and setfacl (Debian: acl)", t.Name())
	}

	s := startSite(t, program.Today(t), 1)
	for _, change := range []string{
		`setfacl -d -m u:4001:rwx "$@"`,
		`chgrp 4003 "$@"; chmod g+s "$@"; setfacl -d -m g:4001:rx,o::- "$@"`,
	} {
		s.root.shell().run("-ec", aclScript, "sh", change).exits(0)
	}
}
