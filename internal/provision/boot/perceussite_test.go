//go:build system

package boot_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

// statefulSite is an old master whose scripts install a node unless a file in /etc/perceus says that it is installed.
// The node s1 is installed, on its second disk. The node s2 is due to be installed again.
func statefulSite() map[string]string {
	const state = "var/lib/perceus/"
	return map[string]string{
		"etc/perceus/perceus.conf":                    "vnfs transfer method = http\n",
		"etc/perceus/nodes/s1/vnfs.config":            "TARGETS=/dev/vdb\n",
		"etc/perceus/modules/stateful/ready/s1":       "",
		"etc/perceus/modules/stateful/ready/s2":       "",
		"etc/perceus/modules/stateful/reinit/node/s2": "",
		state + "vnfs/disk/rootfs/boot/kernel":        "the capsule's kernel arrives\n",
		state + "vnfs/disk/config": `KERNEL=/boot/kernel TARGETS=/dev/vda
test ! -f "/etc/perceus/nodes/$NODENAME/vnfs.config" || . "/etc/perceus/nodes/$NODENAME/vnfs.config"
`,
		state + "nodescripts/init/all/00-init.sh": `#!/bin/sh
echo "getfile() { wget -q http://$VNFSMASTER/$VNFSPREFIX/perceus/\$1; }"
`,
		state + "nodescripts/init/all/05-stateful.sh": `#!/bin/sh
cd /etc/perceus/modules/stateful
if rm reinit/node/$NODENAME || ! test -e ready/$NODENAME; then
	rm -f ready/$NODENAME
	echo INIT=yes
fi
`,
		state + "nodescripts/ready/all/05-stateful.sh": "#!/bin/sh\ntouch /etc/perceus/modules/stateful/ready/$NODENAME\n",
		state + "nodescripts/init/vnfs/disk/10-disk.sh": `#!/bin/sh
. $STATEDIR/vnfs/$VNFS/config
cat <<END
modprobe -a virtio_blk ext4
until test -b $TARGETS; do sleep 1; done
test -z "\$INIT" || dd if=/dev/zero of=$TARGETS count=8 conv=fsync
getfile vnfs/$VNFS/rootfs/$KERNEL && cat kernel
mkdir /disk && mount -t ext4 -o ro $TARGETS /disk && chroot /disk /init
echo the script has finished
END
`,
	}
}

// askOld returns the script that a node gets over the protocol of Perceus.
func (l *lab) askOld(state string, n int) string {
	l.t.Helper()
	c, err := new(net.Dialer).DialContext(l.t.Context(), "tcp", master+":987")
	if err != nil {
		l.t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "%s nodeid=%s\n", state, macOf(n))
	var script strings.Builder
	if _, err := c.(*net.TCPConn).WriteTo(&script); err != nil {
		l.t.Fatal(err)
	}
	return script.String()
}

func (l *lab) wantInitScript(n int, text string, isWanted bool) {
	l.t.Helper()
	script := l.askOld("init", n)
	if strings.Contains(script, text) != isWanted || !strings.Contains(script, "NODESCRIPT END") {
		l.t.Fatalf("node %d gets this script; want %q in it: %v\n%s", n, text, isWanted, script)
	}
}

func TestImportedPerceusNodeKeepsItsDisk(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newLab(t)
	l.run("sh", "-ec", `cp -a /etc "$0"; rm -rf "$0/perceus"; mount --bind "$0" /etc`, l.dir+"/etc")
	for name, text := range statefulSite() {
		l.write(l.dir+"/old/"+name, text, 0o755)
	}
	var nodes string
	for n := 1; n <= 2; n++ {
		nodes += fmt.Sprintf("s%d: nodeid=%s\ns%[1]d: enabled=1\ns%[1]d: vnfs=disk\n", n, macOf(n))
	}
	nodes = l.write(l.dir+"/nodes", nodes, 0o600)
	importSite := "import perceus --boot provision " + l.dir + "/old/var/lib/perceus " + nodes
	l.port = 78 // The port for files is 80.
	l.moreSettings = "legacy_listen: " + master + ":987\n  rules: perceus-1.9.3\n  shell: /bin/bash"
	l.overlord()
	l.dominion("boot", "build-initramfs", "--statedir", l.files, "--root", kernelRoot(t), "--module", "virtio_blk,ext4")
	l.dnsmasq()
	l.says(0, importSite, "the nodes get the same scripts")

	l.bootInstalledNode()
	l.reinstallOnce(importSite)
	l.loseEtc(importSite)
}

func (l *lab) bootInstalledNode() {
	l.write(l.dir+"/init", fmt.Sprintf(oldInit, macOf(1), master), 0o755)
	l.write(l.dir+"/system/init", "#!/busybox sh\necho the installed system has $(/busybox cat /data)\n", 0o755)
	l.write(l.dir+"/system/data", "its data", 0o600)
	l.run("env", "-C", l.dir, "sh", "-ec", `gzip -dc files/boot/initramfs >initramfs
		echo init | busybox cpio -o -H newc >>initramfs
		cp "$(command -v busybox)" system
		mke2fs -q -t ext4 -d system vdb 8M
		head -c 1M /dev/urandom >vda
		sha256sum vda vdb >sums`)
	m := l.machine("tap1", macOf(1), "", "-kernel", l.files+"/boot/kernel", "-initrd", l.dir+"/initramfs",
		"-append", "console=ttyS0", "-drive", "if=virtio,format=raw,file="+l.dir+"/vda",
		"-drive", "if=virtio,format=raw,file="+l.dir+"/vdb")
	l.prints(m, "the script has finished")
	m.off()
	for _, text := range []string{"the capsule's kernel arrives", "the installed system has its data"} {
		if !m.printed(text) {
			l.t.Errorf("the node does not print %q", text)
		}
	}
	l.run("env", "-C", l.dir, "sha256sum", "-c", "sums")
}

// reinstallOnce wants the scripts to update their files, and a repeated import not to undo that.
func (l *lab) reinstallOnce(importSite string) {
	l.wantInitScript(2, "INIT=yes", true)
	l.askOld("ready", 2)
	l.says(0, importSite+" --replace", "changed or removed here")
	l.wantInitScript(2, "INIT=yes", false)
}

// loseEtc wants no script to run while /etc/perceus is read-only or missing, and a restore to bring it back.
func (l *lab) loseEtc(importSite string) {
	l.run("mount", "-o", "bind,ro", "/etc/perceus", "/etc/perceus")
	l.wantInitScript(2, "ReadWritePaths=/etc/perceus", true)
	l.run("umount", "/etc/perceus")

	archive := l.dir + "/backup.tar.gz"
	l.dominion("backup", archive)
	l.run("rm", "-r", l.dir+"/etc/perceus")
	l.wantInitScript(2, "restore that directory", true)
	l.wantInitScript(2, "INIT=yes", false)

	l.says(3, importSite, "the earlier copy is lost", "node set 's[1,2]' boot=provision")

	l.killOverlord()
	l.run("rm", "-r", l.dir+"/etc/perceus")
	l.dominion("restore", archive, "--replace", "--no-start")
	l.run("test", "-e", "/etc/perceus/modules/stateful/ready/s2", "-a", "!", "-e",
		"/etc/perceus/modules/stateful/reinit/node/s2")
}
