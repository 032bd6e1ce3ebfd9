package packaging_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/wait"
)

const (
	// auditCounts matches the numbers of the audit log, which also has records that nobody ordered.
	auditCounts = `\d+ (audit )?records?|records? \d+|had \d+|lost: \d+|\d+ jobs`
	// question matches what precedes the confirmation of a destructive order.
	question = `|dominion \w+: (reboot\.now: Restarts [a-z, ]+ delay|\S+ \(destroy\) on \d machines: \S+)`
	// stages matches the progress of a rollout, which leaves out a stage that is over at once.
	stages = `dominion \w+: (stopped in )?stage \d of \d` +
		`(: 1 failed, 0 tolerated| has run; its health is checked at [\d:]+)?`
	// maskFailed keeps the units that have failed from starting again.
	maskFailed = `systemctl --failed --plain --no-legend | while read -r unit _; do systemctl mask "$unit"; done; ` +
		`systemctl reset-failed`
)

// guides returns the pages that a new user follows with sudo and a key for ssh. No folder is shared between the hosts.
func guides() []page {
	return []page{{
		path:   "docs/start/quickstart.md",
		before: "web1$ sudo systemctl -q enable --now nginx\nweb2$ sudo systemctl -q enable --now nginx",
		notes: map[string]note{
			"make install":   {by: "the README's story"},
			"setup overlord": {install: "db1"},
			"is-active":      {status: 3},
			"shell":          {dialogue: leave},
			"operator add":   {before: `sudo tar -C /usr/local --strip-components=1 -xf "$WORK"/` + tarball},
			"audit verify":   {varies: auditCounts},
		},
	}, {
		path: "docs/daily/patch-day.md",
		on:   "laptop",
		before: `web1$ sudo sh "$WORK"/updates.sh intel-microcode 3.1-1 3.1-2 reboot
			web2$ sudo sh "$WORK"/updates.sh intel-microcode 3.1-1 3.1-2 reboot
			db1$ sudo sh "$WORK"/updates.sh pgbouncer 1.18-1 1.18-2`,
		notes: map[string]note{
			// These hosts have no BMC, so its service would newly fail at their next boot.
			"service.list": {before: `dc1$ sudo dominion run '*' --shell -- '` + maskFailed + `'`},
			"id: up":       {after: `cp "$WORK"/block patch.yaml`},
			"dominion steps": {
				before:  `web1$ sudo rm -r /srv/package; sudo sh "$WORK"/updates.sh amd64-microcode 3.2-1 3.2-2 reboot`,
				reboots: "web1", varies: stages + question, dialogue: []string{"to continue", "2\n"},
			},
			"reboot.now if": {
				reboots: "web1 web2", varies: stages + question + `|seconds: [\d.]+`,
				dialogue: []string{"to continue", "3\n"},
			},
			"--canary": {varies: stages},
			"notes.txt": {
				before: "dominion call '*' agent.inventory",
				after:  `sh "$WORK"/block && cat installed.csv`,
				says:   "web1,packages,intel-microcode,3.1-1,3.1-2",
			},
		},
	}, {
		path: "docs/daily/inventory.md",
		on:   "laptop",
		before: `web1$ sudo rm -r /srv/package; sudo sh "$WORK"/updates.sh libwebp-tools 1.2-1 1.2-2
			web2$ sudo rm -r /srv/package; sudo sh "$WORK"/updates.sh libwebp-tools 1.2-1 1.2-2
			db1$ sudo sh "$WORK"/updates.sh libwebp-tools 1.2-2 1.2-2
			laptop$ dominion call '*' agent.inventory`,
		after: `dominion rule remove '*' by-hand; while dominion events --open | grep -q by-hand; do sleep 0.2; done`,
		notes: map[string]note{
			"useradd":           {before: "laptop$ dominion call web1 agent.inventory"}, // A reader is slower than the agent.
			"dominion machines": {status: 4},
		},
	}, {
		path: "docs/start/production.md",
		before: `db1$ sudo systemd-run -q --unit mail python3 -u -m smtpd -n -c DebuggingServer 0.0.0.0:25
			until (: >/dev/tcp/db1/25) 2>/dev/null; do sleep 0.1; done`,
		// This wipes the spare host, which the next page needs empty.
		after: `spare$ sudo rm -r /var/lib/dominion/overlord /etc/systemd/system/dominion-overlord.service.d
			spare$ sudo rm /etc/dominion/overlord.yaml /etc/dominion/backup.pub dc1-*.age backup-key`,
		notes: map[string]note{
			"operators:": {after: `sudo cp "$WORK"/block /var/lib/dominion/overlord/policy.yaml`},
			"policy check": {status: 3, after: `sudo dominion policy check bob web1 disk.usage
				test -z "$(sudo dominion config check 2>&1 | grep 'policy line')"
				laptop$ dominion run web1 -- true && dominion group set trial web1 && dominion group delete trial
				laptop$ dominion maintenance set web1 --for 1m && dominion maintenance end web1`},
			"alert test": {after: "db1$ until sudo journalctl -u mail | grep 'This is a test'; do sleep 0.2; done"},
			"to_keys:":   {after: `sudo tee -a /etc/dominion/overlord.yaml <"$WORK"/block`},
			"rsync -rt":  {after: `test "$(head -qn1 backups/* | uniq)" = age-encryption.org/v1`},
			"--no-start": {
				before: "sudo apt-get -y install ./" + deb,
				after:  checkRestore,
				varies: auditCounts,
			},
		},
	}, {
		path:   "docs/operate/backup.md",
		only:   "Replace a dead server",
		before: "laptop$ dominion call web1 service.restart nginx", // The backup lacks this order.
		on:     "spare",
		notes: map[string]note{
			"apt":                     {first: func(_ *testing.T, r *reader) { r.boxes["dc1"].Kill() }},
			"restore dominion.tar.gz": {by: "TestRestoreOnEmptyHost"},
			"--identity":              {says: "The overlord dc1 runs"},
			"dominion recover\n": {
				first:  moveServer,
				before: "until sudo dominion status | grep -q '3 connected'; do sleep 0.2; done",
				varies: auditCounts,
			},
			"--confirm": {says: " revoked: for minion *"},
			"--fleet":   {varies: auditCounts},
		},
	}, {
		path:  "docs/provision/first-boot.md",
		on:    "spare",
		night: true,
		// This host has the package, and the page has the paths of make install.
		before: "sudo mkdir -p /usr/local/share/doc; sudo ln -s /usr/share/doc/dominion /usr/local/share/doc/",
		notes: map[string]note{
			"--variant":  {by: "copyDebian, outside the test's network", first: copyDebian},
			"[Match]":    {after: `sudo cp "$WORK"/block /srv/chroots/debian13/etc/systemd/network/dhcp.network`},
			"provision:": {after: `sudo tee -a /etc/dominion/overlord.yaml <"$WORK"/block`},
			// The drivers change with Debian's kernel.
			"vnfs import": {varies: `firmware-[^/]*processed`},
			"node status": {first: bootNode},
		},
	}, {
		path:  "docs/provision/reimage.md",
		on:    "spare",
		night: true,
		notes: map[string]note{
			"reboot.now": {dialogue: []string{"to continue", "1\n"}, says: "vnfs: v2", first: allowBoot},
		},
	}}
}

// moveServer gives the spare host the address of dc1. Agents notice a dead server only after 45 s, so they restart.
func moveServer(t *testing.T, r *reader) {
	t.Helper()
	r.network.MoveAddress(r.boxes["dc1"], r.boxes["spare"])
	for _, host := range []string{"web1", "web2", "db1"} {
		r.boxes[host].Do("systemctl", "restart", "dominion-minion")
	}
}

// copyDebian runs the page's debootstrap where Debian's mirror can be reached, and copies the system to its host.
func copyDebian(t *testing.T, r *reader) {
	t.Helper()
	same := regexp.MustCompile(`--variant=minbase --include=systemd,systemd-sysv,dbus,curl,sudo,(\S+) \\\s+(\w+) /srv(\S+)`)
	m := same.FindStringSubmatch(blockWith(t, "docs/provision/first-boot.md", "--variant"))
	if m == nil {
		t.Fatal("the page's debootstrap is not that of tools/fresh-root.sh")
	}
	packages, suite, to := strings.ReplaceAll(m[1], ",", " "), m[2], r.boxes["spare"].Files+m[3]
	here(t, "root=$(../tools/fresh-root.sh "+suite+" "+packages+"); mkdir -p "+to+`; cp -a "${root:?}"/. `+to)
}

// allowBoot lets commands wait for the boot of an emulated machine.
func allowBoot(_ *testing.T, r *reader) { r.shells["spare"].extraTime = 15 * time.Minute }

// bootNode switches a virtual machine on, and waits until its agent answers.
func bootNode(t *testing.T, r *reader) {
	t.Helper()
	whole := r.shells["spare"].t // The next page needs the node too.
	serial := filepath.Join(whole.TempDir(), "serial")
	qemu := r.network.Plug(whole.Context(), "tap0", "qemu-system-x86_64", "-accel", "tcg", "-m", "2048",
		"-display", "none",
		"-serial", "file:"+serial, "-netdev", "tap,id=n,ifname=tap0,script=no,downscript=no",
		"-device", "virtio-net-pci,netdev=n,bootindex=1,mac=52:54:00:12:34:56")
	qemu.SysProcAttr, qemu.Stderr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}, whole.Output()
	if err := qemu.Start(); err != nil {
		t.Fatal(err)
	}
	whole.Cleanup(func() {
		_ = qemu.Wait() // The end of the test's context kills it.
		if console, err := os.ReadFile(serial); whole.Failed() {
			whole.Logf("the node's console (%v):\n%s", err, console)
		}
	})
	wait.Within(t, 15*time.Minute, "the node answers", func() bool {
		time.Sleep(time.Second) // The node needs the processor.
		return r.boxes["spare"].Command(t.Context(), "dominion", "ping", "n0001").Run() == nil
	})
}
