package contracttest

import (
	_ "embed"
	"slices"
	"strings"
)

//go:embed package.sh
var packageFunctions string

func packageTable() table {
	return table{
		functions: packageFunctions,
		prepare:   `prepare_managers`,
		state:     `dpkg -l | grep ' t-' || :; list_installed; list_holds`,
		keeps:     `dpkg-query -W | grep -v ^t-; apt-mark showhold | grep -v ^t-own || :`,
		rows: slices.Concat(listInstallRows(), listUpgradeRows(), listSecurityRows(), listUninstallRows(),
			listFileAndHoldRows()),
	}
}

// withManagers returns a copy of a row for each of some package managers.
func withManagers(managers string, r row) (rows []row) {
	for manager := range strings.FieldsSeq(managers) {
		own := r
		own.name, own.given = manager+": "+r.name, "use "+manager+"\n"+r.given+"\npublish"
		rows = append(rows, own)
	}
	return rows
}

func listInstallRows() []row {
	return slices.Concat(
		withManagers("apt dnf zypper", row{
			name:    "a dependency",
			given:   `offer t-a 1; offer t-b 1 'Requires: t-a'`,
			call:    `package.install t-b`,
			want:    changed,
			witness: `installed t-a=1 t-b=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "installed, with an update",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2`,
			call:    `package.install t-a`,
			want:    unchanged,
			witness: `installed t-a=1 t-b=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "an unknown second name",
			given: `offer t-a 1; echo strict=0 >>/etc/dnf/dnf.conf`,
			call:  `package.install t-a t-typo`,
			want:  refused,
			says:  `t-typo`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "a missing dependency",
			given: `offer t-a 1; offer t-b 1 'Requires: t-gone'`,
			call:  `package.install t-a t-b`,
			want:  refused,
			says:  `failed`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "an unknown version",
			given: `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2`,
			call:  `package.install t-a=3-1`,
			want:  refused,
			says:  `t-a`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a version that is not the newest",
			given:   `have t-a 1; offer t-a 2; offer t-a 3`,
			call:    `package.install t-a=2-1`,
			want:    changed,
			witness: `installed t-a=2`,
		}),
		withManagers("dnf zypper", row{
			name:    "a version without epoch and release",
			given:   `offer t-a 1 'Epoch: 0'; offer t-a 2`,
			call:    `package.install t-a=1`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("dnf zypper", row{
			name:    "a version with an epoch",
			given:   `have t-a 2; offer t-a 1 'Epoch: 3'`,
			call:    `package.install t-a=3:1-1`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("dnf zypper", row{
			name:    "a version of another vendor",
			given:   `have t-a 1 'Vendor: one'; offer t-a 2 'Vendor: two'`,
			call:    `package.install t-a=2-1`,
			want:    changed,
			witness: `installed t-a=2`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "an older version",
			given: `have t-a 2; offer t-a 1`,
			call:  `package.install t-a=1-1`,
			want:  refused,
			says:  `downgrade`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "an allowed downgrade",
			given:   `have t-a 2; offer t-a 1`,
			call:    `package.install t-a=1-1 downgrade=true`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("apt", row{
			name:  "two versions at once",
			given: `offer t-a 1; offer t-a 2`,
			call:  `package.install t-a=1-1 t-a=2-1`,
			want:  failed,
			says:  `will not install t-a=1-1`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "a version of a held package",
			given: `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; hold t-a`,
			call:  `package.install t-a=2-1`,
			want:  refused,
			says:  `t-a`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "one name would upgrade a named version",
			given: `have t-a 1; offer t-a 2; offer t-b 1 'Requires: t-a >= 2'`,
			call:  `package.install t-a=1-1 t-b`,
			want:  refused,
			says:  `t-a=1-1 cannot stay`,
		}),
		withManagers("apt", row{
			name:  "one name would remove another",
			given: `have t-a 1; have t-b 1 'Requires: t-a'; offer t-c 1 'Conflicts: t-a'`,
			call:  `package.install t-b t-c`,
			want:  refused,
			says:  `t-b cannot stay`,
			guard: true,
		}),
		withManagers("apt", row{
			name:  "a conflict",
			given: `have t-a 1; have t-b 1 'Requires: t-a'; offer t-c 1 'Conflicts: t-a' 'Replaces: t-a'`,
			call:  `package.install t-c`,
			want:  refused,
			says:  `would remove t-b; use remove_conflicts=true`,
			guard: true,
		}),
		withManagers("apt", row{
			name:    "an accepted conflict",
			given:   `have t-a 1; have t-b 1 'Requires: t-a'; offer t-c 1 'Conflicts: t-a'`,
			call:    `package.install t-c remove_conflicts=true`,
			want:    changed,
			says:    `this removes: t-a t-b`,
			witness: `installed t-c=1`,
		}),
		withManagers("apt", row{
			name:    "another provider, as among time daemons",
			given:   `have t-a 1 'Provides: t-time'; offer t-b 1 {Provides,Conflicts,Replaces}': t-time'`,
			call:    `package.install t-b`,
			want:    changed,
			says:    `this removes: t-a`,
			witness: `installed t-b=1`,
		}),
		withManagers("dnf zypper", row{
			name:  "a conflict",
			given: `have t-a 1; have t-b 1 'Requires: t-a'; offer t-c 1 'Conflicts: t-a'`,
			call:  `package.install t-c`,
			want:  refused,
			says:  `conflicts`,
		}),
		withManagers("apt", row{
			name:  "a forbidden removal",
			given: `have t-a 1; have t-b 1 'Requires: t-a'; offer t-c 1 'Conflicts: t-a'`,
			call:  `package.install t-c no_remove=true`,
			want:  refused,
			says:  `would remove t-`,
			guard: true,
		}),
		withManagers("dnf zypper", row{
			name:    "a successor",
			given:   `have t-a 1; offer t-b 1 'Obsoletes: t-a'`,
			call:    `package.install t-b`,
			want:    changed,
			says:    `this removes: t-a`,
			witness: `installed t-b=1`,
		}),
		withManagers("dnf zypper", row{
			name:  "a forbidden replacement",
			given: `have t-a 1; offer t-b 1 'Obsoletes: t-a'`,
			call:  `package.install t-b no_remove=true`,
			want:  refused,
			says:  `would remove t-a`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a provided name",
			given:   `offer t-a 1 'Provides: t-virtual'`,
			call:    `package.install t-virtual no_remove=true`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a script that fails",
			given:   `fails=preinst offer t-a 1`,
			call:    `package.install t-a`,
			want:    failed,
			says:    `failed`,
			witness: `installed`,
		}),
		withManagers("apt", row{
			name:    "unpacked",
			given:   `offer t-a 1; dpkg --unpack $built`,
			call:    `package.install t-a`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("apt", row{
			name:    "only its configuration is left",
			given:   `have t-a 1; echo mine >/etc/t-a; dpkg -r t-a`,
			call:    `package.install t-a`,
			want:    changed,
			witness: `installed t-a=1`,
			keeps:   `cat /etc/t-a`,
		}),
		withManagers("apt", row{
			name:    "the native architecture for all",
			given:   `offer t-a 1`,
			call:    `package.install t-a:$(dpkg --print-architecture)`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("dnf zypper", row{
			name: "an older kernel beside a newer one",
			given: `have t-a 2 'Provides: multiversion(kernel), installonlypkg(kernel)'
				offer t-a 1 'Provides: multiversion(kernel), installonlypkg(kernel)'`,
			call:    `package.install t-a=1-1 downgrade=true`,
			want:    changed,
			witness: `installed t-a=1 t-a=2`,
		}),
		withManagers("dnf", row{
			name: "Amazon Linux with a fix from a later release",
			given: `echo ID=amzn >/etc/os-release; have t-a 2; rm /srv/repos/base/*
				offer t-a 1; offer t-b 1 'Requires: t-a = 1-1'`,
			call: `package.install t-b`,
			want: refused,
			says: `releasever=latest`,
		}),
		withManagers("apt dnf", row{
			name:    "marked automatic",
			given:   `offer t-a 1; offer t-c 1; offer t-b 1 'Requires: t-a, t-c'; pull t-b`,
			call:    `package.install t-a`,
			want:    changed,
			says:    `"marked_manual":["t-a`,
			witness: `prints t-c list_automatic`,
		}),
		withManagers("apt dnf", row{
			name:    "marked automatic and held",
			given:   `offer t-a 1; offer t-c 1; offer t-b 1 'Requires: t-a, t-c'; pull t-b; hold t-a`,
			call:    `package.install t-a`,
			want:    changed,
			witness: `prints t-c list_automatic`,
		}),
		withManagers("apt", row{
			name: "marked automatic, while the lock is taken",
			given: `offer t-a 1; offer t-b 1 'Requires: t-a'; pull t-b; cd /opt/row
				printf '%s\n' 'import fcntl, time' 'lock = open("/var/lib/dpkg/lock-frontend", "w")' \
					'fcntl.lockf(lock, fcntl.LOCK_EX)' 'open("/opt/row/locked", "w")' 'time.sleep(600)' >lock.py
				systemd-run -u locker python3 /opt/row/lock.py
				await test -e locked`,
			call:    `package.install t-a lock_wait=1s`,
			want:    refusedLate,
			says:    `mark packages as manually installed`,
			witness: `installed t-a=1 t-b=1; prints t-a list_automatic`,
			undo:    `systemctl stop locker`,
		}),
		withManagers("apt dnf", row{
			name:    "marked automatic, in another version",
			given:   `offer t-a 1; offer t-c 1; offer t-b 1 'Requires: t-a, t-c'; pull t-b; offer t-a 2`,
			call:    `package.install t-a=2-1`,
			want:    changed,
			witness: `installed t-a=2 t-b=1 t-c=1; prints t-c list_automatic`,
		}),
	)
}

func listUpgradeRows() []row {
	return slices.Concat(
		withManagers("apt dnf zypper", row{
			name:    "one of two, with edited configuration",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; echo mine >/etc/t-a`,
			call:    `package.upgrade t-a`,
			want:    changed,
			witness: `installed t-a=2 t-b=1`,
			keeps:   `cat /etc/t-a`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "all, with a new dependency",
			given:   `have t-a 1; offer t-a 2 'Requires: t-b'; offer t-b 1`,
			call:    `package.upgrade`,
			want:    changed,
			witness: `installed t-a=2 t-b=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a mistyped second name",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2`,
			call:    `package.upgrade t-a t-typo`,
			want:    changed,
			says:    `not installed: t-typo`,
			witness: `installed t-a=2 t-b=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "a held name",
			given: `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; hold t-a`,
			call:  `package.upgrade t-a`,
			want:  refused,
			says:  `failed`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a held second name",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; hold t-a`,
			call:    `package.upgrade t-b t-a`,
			want:    failed,
			says:    `t-a`,
			witness: `installed t-a=1 t-b=2`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "all but a held one",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; hold t-a`,
			call:    `package.upgrade`,
			want:    changed,
			says:    `["t-a"]`,
			witness: `installed t-a=1 t-b=2`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "a name with a missing dependency",
			given: `have t-a 1; offer t-a 2 'Requires: t-gone'`,
			call:  `package.upgrade t-a`,
			want:  refused,
			says:  `failed`,
		}),
		withManagers("apt", row{
			name:  "a conflict",
			given: `have t-a 1; have t-b 1; offer t-a 2 'Conflicts: t-b'`,
			call:  `package.upgrade t-a`,
			want:  refused,
			says:  `would remove t-b; use remove_conflicts=true`,
		}),
		withManagers("apt", row{
			name:    "an accepted conflict",
			given:   `have t-a 1; have t-b 1; offer t-a 2 'Conflicts: t-b'`,
			call:    `package.upgrade t-a remove_conflicts=true`,
			want:    changed,
			says:    `this removes: t-b`,
			witness: `installed t-a=2`,
		}),
		withManagers("apt", row{
			name:  "a forbidden removal",
			given: `have t-a 1; have t-b 1; offer t-a 2 'Conflicts: t-b'`,
			call:  `package.upgrade t-a no_remove=true`,
			want:  refused,
			says:  `would remove t-b`,
		}),
		withManagers("apt", row{
			name: "two architectures",
			given: `for arch in $(dpkg --print-architecture) i386; do
					have t-a 1 'Multi-Arch: same'; offer t-a 2 'Multi-Arch: same'
				done`,
			call:    `package.upgrade t-a`,
			want:    changed,
			witness: `installed t-a=2 t-a=2`,
		}),
		withManagers("apt", row{
			name: "only a foreign architecture",
			given: `arch=i386 have t-a 1; arch=i386 offer t-a 2
				arch=$(dpkg --print-architecture) offer t-a 2`,
			call:    `package.upgrade t-a`,
			want:    changed,
			witness: `installed t-a=2`,
		}),
		withManagers("apt", row{
			name:    "an automatic and a manual package",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; apt-mark auto t-a`,
			call:    `package.upgrade t-a t-b`,
			want:    changed,
			witness: `installed t-a=2 t-b=2`,
			keeps:   `apt-mark showauto`,
		}),
		withManagers("dnf zypper", row{
			name: "a kernel",
			given: `have t-a 1 'Provides: multiversion(kernel), installonlypkg(kernel)'
				offer t-a 2 'Provides: multiversion(kernel), installonlypkg(kernel)'`,
			call:    `package.upgrade t-a`,
			want:    changed,
			witness: `installed t-a=1 t-a=2`,
		}),
		withManagers("dnf zypper", row{
			name:    "a directory in place of a file",
			given:   `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; rm /usr/share/t-a; mkdir /usr/share/t-a`,
			call:    `package.upgrade t-a`,
			want:    failed,
			says:    `failed`,
			witness: `installed t-a=1 t-b=1`,
		}),
		withManagers("apt dnf", row{
			name: "a manager that is configured to do nothing",
			given: `have t-a 1; have t-b 1; offer t-a 2; offer t-b 2; echo tsflags=test >>/etc/dnf/dnf.conf
				echo 'APT::Get::Download-Only true;' >/etc/apt/apt.conf.d/row`,
			call: `package.upgrade`,
			want: refusedLate,
			says: `none of the planned changes`,
		}),
		withManagers("apt dnf", row{
			name: "marked automatic",
			given: `offer t-a 1; offer t-c 1; offer t-b 1 'Requires: t-a, t-c'; pull t-b
				offer t-a 2; offer t-b 2 'Requires: t-a'`,
			call:    `package.upgrade t-a t-b`,
			want:    changed,
			witness: `installed t-a=2 t-b=2 t-c=1; prints 't-a t-c' list_automatic`,
		}),
	)
}

func listSecurityRows() []row {
	return slices.Concat(
		withManagers("apt dnf zypper", row{
			name: "a fix beside another update",
			given: `offer glibc 1; have t-a 1; offer_fix base t-a 2; repo=base-security offer kernel 1
				have t-b 1; offer t-b 2`,
			call:    `package.upgrade security=true`,
			want:    changed,
			witness: `installed t-a=2 t-b=1; [ -z "$ANSWER" ] || security_is current`,
		}),
		withManagers("apt dnf zypper", row{
			name: "a held fix",
			given: `offer glibc 1; have t-a 1; offer_fix base t-a 2; repo=base-security offer kernel 1
				hold t-a`,
			call:    `package.upgrade security=true`,
			want:    unchanged,
			says:    `["t-a"]`,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is pending`,
		}),
		withManagers("apt dnf zypper", row{
			name: "only an added repository marks fixes",
			given: `offer glibc 1; have t-a 1; offer t-a 2; repo=epel-security have t-b 1; offer_fix epel t-b 1
				echo ID=centos >/etc/os-release`,
			call:    `package.upgrade security=true`,
			want:    refused,
			says:    `do not mark security fixes`,
			witness: `installed t-a=1 t-b=1; [ -z "$ANSWER" ] || security_is unknown`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "only an added repository is enabled",
			given:   `repo=epel-security have t-b 1; offer_fix epel t-b 2`,
			call:    `package.upgrade security=true`,
			want:    failed,
			says:    `no enabled repository`,
			witness: `installed t-b=2; [ -z "$ANSWER" ] || security_is unknown`,
		}),
		withManagers("dnf", row{
			name: "all updates of CentOS Stream",
			given: `offer glibc 1; have t-a 1; offer t-a 2; repo=epel-security have t-b 1; offer_fix epel t-b 1
				echo ID=centos >/etc/os-release`,
			call:    `package.upgrade`,
			want:    changed,
			witness: `installed t-a=2 t-b=1; [ -z "$ANSWER" ] || security_is current`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "the repository of updates is missing",
			given:   `offer glibc 1; have t-a 1`,
			call:    `package.upgrade security=true`,
			want:    refused,
			says:    `do not mark security fixes`,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is unknown`,
		}),
		withManagers("apt", row{
			name: "an update in a component without fixes",
			given: `have t-a 1; repo=noble-updates.universe offer t-a 2; make_pocket noble-updates universe
				repo=noble-security.main offer kernel 1; make_pocket noble-security main`,
			call:    `package.upgrade security=true`,
			want:    refused,
			says:    `noble-updates/universe`,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is unknown`,
		}),
		withManagers("apt", row{
			name: "no update in a component without fixes",
			given: `have t-a 1; repo=noble-updates.universe offer t-b 1; make_pocket noble-updates universe
				repo=noble-updates.main offer t-a 2; make_pocket noble-updates main
				repo=noble-security.main offer kernel 1; make_pocket noble-security main`,
			call:    `package.upgrade security=true`,
			want:    unchanged,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is current`,
		}),
		withManagers("apt", row{
			name: "a default release hides the fixes",
			given: `offer glibc 1; have t-a 1; offer_fix base t-a 2; repo=base-security offer kernel 1
				echo 'APT::Default-Release base;' >/etc/apt/apt.conf.d/row`,
			call:    `package.upgrade security=true`,
			want:    refused,
			says:    `do not mark security fixes`,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is unknown`,
		}),
		withManagers("apt dnf zypper", row{
			name: "a priority hides a fix",
			given: `offer glibc 1; repo=own have t-a 1; offer_fix base t-a 3; repo=base-security offer kernel 1
				prefer t-a`,
			call: `package.upgrade security=true`,
			want: unchanged,
			says: `"kept_back":["t-a"]`,
			witness: `installed t-a=1; [ -z "$ANSWER" ] || security_is pending
				dominion call -o jsonl m1 package.pending security=true | grep '"held":.*"to":"3-1"'`,
		}),
		withManagers("apt dnf", row{
			name: "a priority hides a fix behind an update",
			given: `offer glibc 1; repo=own have t-a 1; offer_fix base t-a 3; repo=base-security offer kernel 1
				repo=own offer t-a 2; prefer t-a`,
			call:    `package.upgrade t-a security=true`,
			want:    refused,
			says:    `will not upgrade t-a`,
			witness: `installed t-a=1`,
		}),
		withManagers("zypper", row{
			name: "a priority hides a fix behind an update",
			given: `offer glibc 1; repo=own have t-a 1; offer_fix base t-a 3; repo=base-security offer kernel 1
				repo=own offer t-a 2; prefer t-a`,
			call:    `package.upgrade t-a security=true`,
			want:    failed,
			says:    `will not upgrade t-a`,
			witness: `installed t-a=2`,
		}),
	)
}

func listUninstallRows() []row {
	return slices.Concat(
		withManagers("apt dnf zypper", row{
			name:    "with a dependant",
			given:   `have t-a 1; have t-b 1 'Requires: t-a'; have t-c 1`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed t-c=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "an absent name that begins another",
			given:   `have t-ab 1`,
			call:    `package.remove t-a t-a.b`,
			want:    unchanged,
			witness: `installed t-ab=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:  "held",
			given: `have t-a 1; hold t-a`,
			call:  `package.remove t-a`,
			want:  refused,
			says:  `t-a`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "a script that fails",
			given:   `fails=prerm have t-a 1`,
			call:    `package.remove t-a`,
			want:    failed,
			says:    `failed`,
			witness: `installed t-a=1`,
		}),
		withManagers("apt dnf zypper", row{
			name:    "in no repository",
			given:   `have t-a 1; rm /srv/repos/base/*; offer t-b 1`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed`,
		}),
		withManagers("dnf zypper", row{
			name:    "the epoch 0",
			given:   `have t-a 1 'Epoch: 0'`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed`,
		}),
		withManagers("dnf zypper", row{
			name: "two kernels",
			given: `have t-a 1 'Provides: multiversion(kernel), installonlypkg(kernel)'
				have t-a 2 'Provides: multiversion(kernel), installonlypkg(kernel)'`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed`,
		}),
		withManagers("apt", row{
			name: "two architectures",
			given: `for arch in $(dpkg --print-architecture) i386; do
					have t-a 1 'Multi-Arch: same'; offer t-a 2 'Multi-Arch: same'
				done`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed`,
		}),
		withManagers("apt", row{
			name: "one of two architectures",
			given: `for arch in $(dpkg --print-architecture) i386; do
					have t-a 1 'Multi-Arch: same'; offer t-a 2 'Multi-Arch: same'
				done`,
			call:    `package.remove t-a:i386`,
			want:    changed,
			witness: `installed t-a=1`,
		}),
		withManagers("apt", row{
			name:    "the native architecture for all",
			given:   `have t-a 1`,
			call:    `package.remove t-a:$(dpkg --print-architecture)`,
			want:    changed,
			witness: `installed`,
		}),
		withManagers("apt", row{
			name:    "its configuration stays",
			given:   `have t-a 1`,
			call:    `package.remove t-a`,
			want:    changed,
			witness: `installed`,
			keeps:   `cat /etc/t-a`,
		}),
		withManagers("apt", row{
			name:    "a purge after a removal",
			given:   `have t-a 1; dpkg -r t-a`,
			call:    `package.remove t-a purge=true`,
			want:    changed,
			witness: `installed; not test -e /etc/t-a`,
		}),
		withManagers("apt", row{
			name:  "essential",
			given: `have t-a 1 'Essential: yes'`,
			call:  `package.remove t-a`,
			want:  refused,
			says:  `Essential`,
		}),
		withManagers("apt", row{
			name:    "a real name that another package provides",
			given:   `have t-a 1 'Provides: t-b'; offer t-b 1`,
			call:    `package.remove t-b`,
			want:    unchanged,
			witness: `installed t-a=1; dominion call m1 package.installed t-b | grep "all: false"`,
		}),
	)
}

// listFileAndHoldRows changes the holds of only t-own, which the table does not keep. The tests of package packages
// have dnf's holds, because Debian's plugins of dnf cannot be installed beside zypper.
func listFileAndHoldRows() []row {
	const hasUpdate = `have t-own 1; offer t-own 2`
	return slices.Concat(
		withManagers("apt dnf zypper", row{
			name:    "a file with a dependency",
			given:   `offer t-a 1; offer_file t-b 1 'Requires: t-a'`,
			call:    `package.install /var/tmp/t-b.*`,
			want:    changed,
			witness: `installed t-a=1 t-b=1; test -f /var/tmp/t-b.*`,
		}),
		withManagers("apt zypper", row{
			name:  "a file of a held package",
			given: hasUpdate + `; offer_file t-own 3; hold t-own`,
			call:  `package.install /var/tmp/t-own.*`,
			want:  refused,
			says:  `t-own`,
		}),
		withManagers("apt zypper", row{
			name:    "a package with an update",
			given:   hasUpdate,
			call:    `package.hold t-own`,
			want:    changed,
			witness: `not would_upgrade t-own`,
		}),
		withManagers("apt zypper", row{
			name:    "a held package with an update",
			given:   hasUpdate + `; hold t-own`,
			call:    `package.unhold t-own`,
			want:    changed,
			witness: `would_upgrade t-own`,
		}),
	)
}
