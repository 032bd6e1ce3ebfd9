//go:build system

package boot_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

const examples = "../../../examples/"

// addExamples installs a folder of example scripts for all nodes.
func (l *lab) addExamples(folder string) {
	l.t.Helper()
	if err := os.CopyFS(l.files+"/nodescripts/init/all", os.DirFS(examples+"nodescripts/"+folder)); err != nil {
		l.t.Fatal(err)
	}
	l.says(0, "nodescript lint")
}

// slurmStandIn is sinfo, scontrol and systemctl for one idle node. The file /reason has the reason of its drain, and
// /broken the command that fails.
const slurmStandIn = `#!/bin/sh
if grep -qsx "${0##*/}" /broken; then exit 1; fi
case $* in
*%E) cat /reason 2>/dev/null || echo none ;;
*%T) if [ -e /reason ]; then echo drained; else echo idle; fi ;;
*state=drain*) echo "${4#reason=}" | tee /reason ;;
*state=resume) rm /reason ;;
esac
`

// makeSlurmImage is makeImage with stand-ins for Slurm.
func (l *lab) makeSlurmImage(name string) string {
	l.t.Helper()
	image := l.makeImage(name, "6.1.0-"+name)
	for _, program := range []string{"sinfo", "scontrol", "systemctl"} {
		l.write(image+"/sbin/"+program, slurmStandIn, 0o755)
	}
	l.write(image+"/usr/lib/systemd/system/slurmd.service", "", 0o644)
	return image
}

// readSlurmLine returns the command in the first line of the example, for all nodes. It waits for the result.
func (l *lab) readSlurmLine(count int) string {
	l.t.Helper()
	line := strings.TrimSpace(l.run("sed", "-n", "1s/^# dominion //p", examples+"steps/slurm-reimage.yaml"))
	return strings.NewReplacer("slurm-", examples+"steps/slurm-", "'c[001-100]'", "c*", "--async", "").Replace(line) +
		fmt.Sprint(" --yes-count ", count)
}

func TestBootWithoutSlurmdHarmsOnlyTheCanary(t *testing.T) {
	if !inside(t) {
		return
	}
	const count = 20
	l := newNodeLab(t)
	l.dominion("vnfs", "import", l.makeSlurmImage("v1"))
	bad := l.makeSlurmImage("v2")
	l.run("rm", bad+"/usr/lib/systemd/system/slurmd.service")
	l.dominion("vnfs", "import", bad)
	l.run("cp", examples+"nodescripts/optional/70-slurm-resume", l.files+"/nodescripts/init/all")
	l.bootNodes(count, l.switchOn)

	l.says(0, "node set c* vnfs=v2")
	l.says(3, l.readSlurmLine(count), "c001", "the capsule has no slurmd.service", "c[002-020]")
	l.says(0, "run c[002-020] --fold --yes-count 19 -- sinfo %T", "c[002-020] (19): idle")
	for n := 2; n <= count; n++ {
		l.wantStarts(n, 1)
	}
}

func TestBootExamplesMakeNodesDiffer(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	image := l.makeSlurmImage("v1")
	l.write(image+"/etc/hosts", "10.77.0.9 nfs", 0o644)
	l.dominion("vnfs", "import", image, "no-networkd")
	enabled := image + "/etc/systemd/system/multi-user.target.wants"
	l.run("mkdir", "-p", enabled)
	l.run("ln", "-s", "/lib/systemd/system/systemd-networkd.service", enabled)
	l.dominion("vnfs", "import", image)
	l.addExamples("optional")
	key := l.write(l.dir+"/munge.key", "\x00\xff'\nEND_OF_KEY\n", 0o600)
	l.run("sed", "-i", "s,^key=.*,key="+key+",", l.files+"/nodescripts/init/all/56-munge")
	const showsEnvironment = "#!/bin/sh\necho \"echo $NODEIP ${LABEL_rack:-unlisted} >\\$DESTDIR/seen\"\n"
	l.write(l.files+"/nodescripts/init/all/55-seen", showsEnvironment, 0o755)
	l.bootNodes(2, l.switchOn)

	l.says(0, "label set c001 ib=10.2.0.1/16 rack=a3")
	l.says(0, "nodescript show c001 init", "address='10.2.0.1/16'", "10.77.0.102 c002", "echo 10.77.0.101 unlisted")
	l.on("c002", "scontrol", "update", "nodename=c002", "state=drain", "reason=fan")
	out := l.says(0, "steps "+examples+"steps/slurm-reimage.yaml c* --yes-count 2 -o jsonl")
	if strings.Count(out, `"stdout":"re-image`) != 1 {
		t.Error("the list must drain c001, and keep the reason of c002")
	}
	l.says(0, "run c001 -- cat /seen /etc/hosts /etc/systemd/network/10-ib.network",
		"10.77.0.101 unlisted", "10.77.0.9 nfs\n", "::1 localhost", "10.77.0.102 c002",
		"Name=ib0", "Address=10.2.0.1/16")
	l.says(0, "run c002 -- test ! -e /etc/systemd/network/10-ib.network")
	l.says(0, "run c001 -- sha256sum /etc/munge/munge.key", l.run("sha256sum", key)[:64])
	l.says(0, "run c001 -- stat -c %a:%u:%g /etc/munge/munge.key", "400:101:102")

	const resume = `echo "$0" >/reason; echo "$1" >/broken
		$(sed -n s/^ExecStart=//p /etc/systemd/system/multi-user.target.wants/slurm-resume@*)
		echo $? "$(sinfo %T)"`
	for _, c := range []struct{ node, reason, broken, want string }{
		{node: "c001", reason: "re-image", broken: "systemctl", want: "1 drained"},
		{node: "c001", reason: "re-image", want: "0 idle"},
		{node: "c001", reason: "re-image", want: "0 drained"}, // This is the next drain.
		{node: "c002", reason: "fan", want: "0 drained"},
	} {
		if got := l.on(c.node, "sh", "-c", resume, c.reason, c.broken); got != c.want+"\n" {
			t.Errorf("%+v: the unit's exit status and the node's state are %s", c, got)
		}
	}
	got := l.on("c002", "sh", "-c", "rmdir /run/slurm-resume; "+resume, "re-image", "scontrol")
	if got != "1 drained\n" {
		t.Errorf("if Slurm refuses the resume, the unit's exit status and the node's state are %s", got)
	}

	l.says(0, "node set c001 vnfs=no-networkd")
	l.says(3, rebootOne, "needs systemd-networkd")
	l.goBack("v1")
	l.awaitRunning("v1", "v1")

	// A shell that expanded or split the label would report another text.
	const label = `a'b"c $(echo x)  '$(echo y)' \ ` + "`echo z`"
	l.dominion("label", "set", "c*", "ib="+label, "disk=/dev/"+label)
	l.says(3, rebootOne, "the label ib is no address: "+label)
	l.addExamples("install")
	l.run("sed", "-i", "s/retry 30/retry 1/", l.files+"/nodescripts/init/all/15-disk")
	l.says(3, "call c002 reboot.now wait=true --yes-count 1", "/dev/"+label+" is no disk")
	l.says(0, "node show c002", "boot=provision", "installed=\n")
}

// partitionScript adds a partition with an empty system to the disk image $1. It begins at 1 MiB, and has 8 MiB.
const partitionScript = `set -e
mkdir -p system/usr
truncate -s 9M "$1"
mkfs.ext4 -qF -E offset=1048576 -d system "$1" 8M
printf '\200\0\0\0\203\0\0\0\0\10\0\0\0\100\0\0' | dd of="$1" bs=1 seek=446 conv=notrunc
`

func TestBootExampleInstallerLeavesASystemThatEnrols(t *testing.T) {
	night.Only(t)
	if !inside(t) {
		return
	}
	const greeting = "the local disk boots"
	l := newLab(t)
	l.provisioning(kernelRoot(t), "--module", "ata_piix,sd_mod,ext4")
	l.run("mv", l.disk(greeting+"\n"), l.files+"/disk.img")
	l.run("env", "-C", l.dir, "sh", "-c", partitionScript, "sh", l.files+"/disk.img")
	l.overlord()
	l.addExamples("install")
	l.dominion("node", "add", macOf(1), "db1")
	l.says(0, "label set db1 disk=/dev/sda")
	l.dnsmasq()

	disk := l.write(l.dir+"/empty", strings.Repeat("\x00", 16<<20), 0o600)
	m := l.machine("tap1", macOf(1), disk)
	l.prints(m, greeting)
	m.off()

	// The disk has no kernel, so its agent runs here.
	l.run("debugfs", "-R", "rdump /etc/dominion "+l.dir, disk+"?offset=1048576")
	config := filepath.Join(l.dir, "dominion/minion.yaml")
	l.run("sed", "-i", "s,/etc/,"+l.dir+"/,", config)
	l.start("agent",
		exec.CommandContext(t.Context(), l.binary, "minion", "--config", config, "--state", l.dir+"/agent"))
	l.awaitPing("db1")
	l.says(0, "node show db1", "boot=local")
}

func TestBootFilesOfACapsuleKeepTheSharedOptions(t *testing.T) {
	missing(t)
	l := newHost(t)
	l.write(l.dir+"/logind", "", 0o755)
	image := l.makeImage("v1", strings.TrimSpace(l.run("realpath", kernelRoot(t))), l.dir+"/logind")
	pin, here := "sha256:"+strings.Repeat("ab", 32), " --statedir "+l.files
	l.provisioning(image, "--module", "dummy", "--pin", pin)

	l.run("tar", "-cf", image+".tar", "-C", image, ".")
	l.says(0, "vnfs import "+image+".tar --module virtio_blk"+here, "the capsule's own kernel")
	const unpack = "zcat $0/initramfs | busybox cpio -idv; cat etc/dominion/pin; ls -A $0; " +
		"cmp $0/kernel $1/boot/vmlinuz-*"
	got := l.run("env", "-C", t.TempDir(), "sh", "-c", unpack, l.files+"/vnfs/v1", image)
	const files = "\ninitramfs\nkernel\nkernel_args\nrootfs.manifest\nrootfs.tar.gz\n"
	for _, want := range []string{"/dummy.ko", "/virtio_blk.ko", pin + files} {
		if !strings.Contains(got, want) {
			t.Errorf("the capsule lacks %q:\n%s", want, got)
		}
	}

	l.says(1, "vnfs import "+image+" v2 --module nosuch"+here, "nosuch")
	l.says(2, "vnfs import "+image+" v2 --kernel-args ${mac}"+here, "iPXE would replace")
	l.write(l.files+"/boot/initramfs", "made by hand", 0o644)
	l.says(0, "vnfs import "+image+" v2"+here, "not built by Dominion", "boot the shared kernel")
}

func TestBootFilesOfACapsuleAreThoseOfItsNewestKernel(t *testing.T) {
	missing(t)
	l := newHost(t)
	l.write(l.dir+"/logind", "", 0o755)
	image, here := l.makeImage("v1", "6.1.0-10-amd64"), " --statedir "+l.files
	l.run("cp", "-a", l.makeImage("old", "6.1.0-9-amd64")+"/.", l.makeImage("debug", "6.2.0+debug")+"/.", image)
	l.run("mkdir", l.files)
	wantFailure := func(source string) {
		t.Helper()
		l.says(1, "vnfs import "+source+" failed"+here, "6.1.0-10-amd64", "--shared-kernel")
		if got := l.run("ls", "-A", l.files+"/vnfs"); strings.Contains(got, "failed") || strings.Contains(got, ".new") {
			t.Errorf("the import has left a capsule:\n%s", got)
		}
	}

	// SUSE links the drivers of an older kernel into /usr.
	l.write(image+"/usr/lib/modules/6.1.0-9-amd64/updates/vendor.ko", "", 0o644)
	l.run("mkdir", image+"/usr/lib/modules/6.1.0-10-amd64/weak-updates")
	l.run("ln", "-s", "/usr/lib/modules/6.1.0-9-amd64/updates/vendor.ko",
		image+"/usr/lib/modules/6.1.0-10-amd64/weak-updates")
	if got := l.says(0, "vnfs import "+image+here, "own kernel, 6.1.0-10-amd64"); strings.Contains(got, "not in the") {
		t.Errorf("the import has lost a driver:\n%s", got)
	}
	l.run("cmp", l.files+"/vnfs/v1/kernel", image+"/boot/vmlinuz-6.1.0-10-amd64")
	l.says(0, "vnfs import "+image+" chosen --kernel-version 6.1.0-9-amd64"+here, "own kernel, 6.1.0-9-amd64")

	bare := l.makeImage("bare", "6.1.0-10-amd64")
	l.run("rm", "-r", bare+"/boot")
	wantFailure(bare)
	l.write(l.files+"/boot/initramfs", "made by hand", 0o644) // No import can build an initramfs now.
	l.says(0, "vnfs import "+image+" early"+here, "warning", "no kernel to boot yet")
	l.run("cp", image+"/boot/vmlinuz-6.1.0-9-amd64", l.files+"/boot/kernel")
	wantFailure(image)
	l.says(0, "vnfs import "+image+" shared --shared-kernel"+here, "boot the shared kernel")
	l.run("cp", image+"/boot/vmlinuz-6.1.0-10-amd64", l.files+"/boot/kernel")
	l.says(0, "vnfs import "+bare+here, "warning", "boot the shared kernel")
	l.run("rm", "-r", l.dir+"/old/boot", l.dir+"/old/lib/modules/6.1.0-9-amd64/kernel")
	l.says(0, "vnfs import "+l.dir+"/old removed"+here, "boot the shared kernel")
}
