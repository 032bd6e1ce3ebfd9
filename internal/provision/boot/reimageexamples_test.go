//go:build system

package boot_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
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

// slurmStandIn is sinfo and scontrol for one idle node. The file /reason has the reason of its drain.
const slurmStandIn = `#!/bin/sh
case $* in
*%E) cat /reason 2>/dev/null || echo none ;;
*%T) if [ -e /reason ]; then echo drained; else echo idle; fi ;;
*state=drain*) echo "${4#reason=}" | tee /reason ;;
*state=resume) rm /reason ;;
esac
`

func TestBootExamplesMakeNodesDiffer(t *testing.T) {
	if !inside(t) {
		return
	}
	l := newNodeLab(t)
	image := l.makeImage("v1", "6.1.0-v1")
	l.write(image+"/sbin/sinfo", slurmStandIn, 0o755)
	l.write(image+"/sbin/scontrol", slurmStandIn, 0o755)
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
		"10.77.0.101 unlisted", "10.77.0.102 c002", "Address=10.2.0.1/16")
	l.says(0, "run c002 -- test ! -e /etc/systemd/network/10-ib.network")
	l.says(0, "run c001 -- sha256sum /etc/munge/munge.key", l.run("sha256sum", key)[:64])
	l.says(0, "run c001 -- stat -c %a:%u:%g /etc/munge/munge.key", "400:101:102")

	const resume = `echo "$0" >/reason
		$(sed -n s/^ExecStart=//p /etc/systemd/system/slurmd.service.wants/slurm-resume.service); sinfo %T`
	for _, c := range [][3]string{
		{"c001", "re-image", "idle"}, {"c001", "re-image", "drained"}, {"c002", "fan", "drained"},
	} {
		if got := l.on(c[0], "sh", "-c", resume, c[1]); got != c[2]+"\n" {
			t.Errorf("%s, drained for %s, is then %s; want %s", c[0], c[1], got, c[2])
		}
	}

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
	wait.Within(t, bootTime, "db1 answers", func() bool {
		_, err := l.try(l.binary, "--state", l.state, "ping", "db1")
		return err == nil
	})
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
	l.says(0, "vnfs import "+image+".tar --module virtio_blk"+here, "its own kernel")
	const unpack = "zcat $0/initramfs | busybox cpio -idv; cat etc/dominion/pin; ls -A $0; " +
		"cmp $0/kernel $1/boot/vmlinuz-*"
	got := l.run("env", "-C", t.TempDir(), "sh", "-c", unpack, l.files+"/vnfs/v1", image)
	const files = "\ninitramfs\nkernel\nrootfs.manifest\nrootfs.tar.gz\n"
	for _, want := range []string{"/dummy.ko", "/virtio_blk.ko", pin + files} {
		if !strings.Contains(got, want) {
			t.Errorf("the capsule lacks %q:\n%s", want, got)
		}
	}

	l.says(1, "vnfs import "+image+" v2 --module nosuch"+here, "nosuch")
	l.says(2, "vnfs import "+image+" v2 --kernel-args ${mac}"+here, "iPXE would replace")
	l.write(l.files+"/boot/initramfs", "made by hand", 0o644)
	l.says(0, "vnfs import "+image+" v2"+here, "not built by Dominion", "boot the shared kernel")
	l.run("mkdir", "-p", image+"/lib/modules/5.10.0/kernel")
	l.says(0, "vnfs import "+image+" v3"+here, "several kernels in the image", "boot the shared kernel")
}
