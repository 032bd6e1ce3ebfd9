//go:build system && night

package packaging_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
)

// copyPolicyPaths makes a tree with a file for each path that the policy names below /usr and /var. The machine gives
// /srv/tree the rules of its root, so restorecon judges hundreds of them.
const copyPolicyPaths = `mkdir tree; cd tree
	while read -r path; do mkdir -p ".${path%/*}" && touch ".$path" || true; done <../paths 2>/dev/null
	ln -sf elsewhere var/lib/link; cd ..
	sudo dominion copy tree vm:/srv/tree --timeout 10m`

// Under enforcing SELinux, restorecon finds nothing to change in what Dominion wrote. The machine also has RHEL's
// secure_path, and in the end fapolicyd.
func TestEnforcingMachine(t *testing.T) {
	night.Only(t)
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	host := add(t, n, "dc1", tarball)
	line := host.line(untar + "; sudo dominion setup overlord")
	enforcing := n.AddEnforcing("vm")

	// Each step runs even if an earlier one has failed, since a boot takes long.
	var server machine
	var onVM func(commands string, texts ...string) string
	step := func(name string, do func()) {
		t.Run(name, func(t *testing.T) {
			server = machine{host.Box, t}
			onVM = func(commands string, texts ...string) string {
				t.Helper()
				return typed(t, enforcing.Shell(t.Context()), commands, 0, texts...)
			}
			do()
		})
	}
	checkLabels := func(paths string) {
		// The agent's own drafts come and go meanwhile.
		const harmless = `/not reset as customized/d; /\.tmp-.*No such file/d`
		if wrong := onVM("restorecon -Rnv " + paths + " 2>&1 | sed '" + harmless + "'"); wrong != "" {
			server.t.Errorf("restorecon would change labels:\n%.3000s", wrong)
		}
	}
	const ours = "/usr/local/bin /etc/dominion /etc/systemd/system /etc/needrestart /var/lib/dominion"
	// The emulated processor needs minutes for this, so only the order's timeout limits it.
	upgrade := func(mark string, status int, text string) {
		server.t.Helper()
		typed(server.t, server.Command(server.t.Context(), "sh", "-e"), "(cat /usr/local/bin/dominion; echo "+mark+
			") >/srv/next; sudo dominion upgrade vm --program /srv/next --timeout 15m", status, text)
	}

	step("InstallLine", func() {
		onVM("getenforce; "+useSecurePath+"\n"+line, "Enforcing", "vm has joined")
		checkLabels(ours)
		onVM("sudo dominion version")
		checkLabels("/usr/bin/dominion")
	})
	step("NewFiles", func() {
		onVM("useradd -m ann")
		server.run(`echo text >f; sudo dominion copy f vm:/etc/krb5.keytab
			sudo dominion call vm file.write /etc/aliases.db content=text
			sudo dominion call vm file.write /home/ann/.k5login content=text
			sudo dominion call vm file.write /etc/cron.d/ours content='# nothing'
			sudo dominion call vm file.mkdir /var/www/cgi-bin parents=true
			sudo dominion call vm file.link /etc/localtime target=/usr/share/zoneinfo/UTC replace=true
			sudo dominion call vm user.key_add ann key='` + publicKey + `'`)
		checkLabels("/etc/krb5.keytab /etc/aliases.db /home/ann /etc/cron.d /var/www /etc/localtime")
	})
	step("ReplacedFileKeepsLabel", func() {
		onVM("echo old >/etc/kept; chcon -t net_conf_t /etc/kept")
		server.run("echo newer >f; sudo dominion copy f vm:/etc/kept")
		onVM("ls -Z /etc/kept; cat /etc/kept", ":net_conf_t:", "newer")
	})
	step("GuardedChange", func() {
		const order = "sudo dominion copy f vm:/etc/ssh/sshd_config.d/site.conf --reload ssh"
		onVM("echo 'MaxAuthTries 4' >/etc/ssh/sshd_config.d/site.conf")
		server.run("echo 'MaxAuthTries 5' >f; " + order)
		checkLabels("/etc/ssh")
		server.exits(3, "echo 'MaxAuthTrys 6' >f; "+order, "the change was undone")
		checkLabels("/etc/ssh")
		onVM("sshd -T", "maxauthtries 5")
	})
	step("AddedKeyLogsIn", func() {
		key := onVM("useradd -m -p '*' bob; ssh-keygen -qN '' -t ed25519 -f /root/key; cat /root/key.pub")
		server.run("sudo dominion call vm user.key_add bob key='" + strings.TrimSpace(key) + "'")
		onVM("ssh -n -i /root/key -o BatchMode=yes -o StrictHostKeyChecking=no bob@127.0.0.1 id", "(bob)")
		checkLabels("/home/bob")
	})
	step("Tree", func() {
		paths := onVM(`cd /etc/selinux/default/contexts/files
			printf '/srv/tree/%s /%s\n' usr usr var var >>file_contexts.subs
			sed -E 's/\s.*//; s/\(\/\.\*\)\?$/\/file/; s/\\\././g' file_contexts |
				grep -E '^/(usr|var)/[-_./a-zA-Z0-9]+$' | sed -n '1~4p'`)
		if count := strings.Count(paths, "\n"); count < 300 {
			server.t.Fatalf("the policy gives only %d paths", count)
		}
		server.run("cat >paths <<'END'\n" + paths + "END\n" + copyPolicyPaths)
		checkLabels("/srv/tree")
	})
	step("Service", func() {
		server.run(`printf '[Service]\nExecStart=/bin/sleep 9999\n[Install]\nWantedBy=multi-user.target\n' >unit
			sudo dominion copy unit vm:/etc/systemd/system/nap.service
			sudo dominion call vm service.daemon_reload
			sudo dominion call vm service.enable nap
			sudo dominion call vm service.start nap`)
		onVM("systemctl is-active nap")
		checkLabels("/etc/systemd/system")
	})
	step("Upgrade", func() {
		onVM("chcon -u staff_u /usr/local/bin/dominion")
		upgrade("22", 0, "changed: true")
		onVM("ls -Z /usr/local/bin/dominion", "staff_u:object_r:bin_t:")
		checkLabels(ours)
	})
	step("Fapolicyd", func() {
		// Debian's policy has no domain for fapolicyd, and denies it the watch of a mount.
		onVM(`setenforce 0; systemctl start fapolicyd; cp /bin/true /tmp/true
			while setpriv --reuid=ann /tmp/true; do systemctl is-active fapolicyd; sleep 1; done
			systemctl restart dominion-minion`)
		_, advice, _ := strings.Cut(onVM(line, "fapolicyd does not trust the agent"), "To trust it:\n")
		advice, _, _ = strings.Cut(strings.TrimSpace(advice), "\n")
		upgrade("333", 3, advice)

		const awaitTrust = "for i in {1..120}; do setpriv --reuid=ann dominion version && exit; sleep 1; done; false"
		onVM(advice + "\n" + awaitTrust)
		server.await("sudo dominion ping vm")
		upgrade("333", 0, "changed: true")
		onVM(awaitTrust)
	})
}

const publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g ann"
