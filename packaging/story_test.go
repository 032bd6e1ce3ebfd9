package packaging_test

import (
	"slices"

	"dominion/internal/testing/fleettest/night"
)

const (
	ctrlC = "\x03"
	// A reader takes a moment after a restart.
	settle          = "dc1$ until dominion ping '*' --timeout 1s >/dev/null 2>&1; do sleep 0.2; done\n"
	awaitCandidates = "until [ $(dominion cluster show | grep -c current) = 3 ]; do sleep 0.1; done\n"
	// printStarter prints the starter policy, to which the other guides add their lines.
	printStarter  = `grep '^- {operators' "$SOURCE"/docs/start/production.md`
	installPolicy = " >/var/lib/dominion/overlord/policy.yaml; dominion reload\n"
	usePolicy     = printStarter + " | cat - block" + installPolicy
	checkPolicy   = "cp block /tmp/policy.yaml; dominion config check /tmp/policy.yaml"
	checkOverlord = "cp block /tmp/overlord.yaml; dominion config check /tmp/overlord.yaml"
	startNginx    = "web1$ systemctl start nginx\nweb2$ systemctl start nginx"
	nginxLog      = `\d{4}/\d\d/\d\d|\d+#\d+`
	// web9 is an agent without a token.
	startWeb9 = `db1$ systemd-run -q --unit web9 dominion minion --config /dev/null --state /srv/web9 --name web9 --overlord dc1 --pin "$(cat pin)"
		dc1$ until dominion cert pending | grep -q web9; do sleep 0.1; done
	`
)

// leave is the dialogue with a remote shell.
var leave = []string{"@", "exit\n"}

// story returns the pages in an order in which each one finds what it needs.
func story() []page {
	return slices.Concat(firstDay(), dailyWork(), olderSystems(), networkBoot(), largerFleets(), rosterPages())
}

func firstDay() []page {
	return []page{{
		path: "README.md",
		// An overlay keeps the checkout unchanged.
		before: `mkdir /srv/upper /srv/work /srv/checkout; mount -t overlay -o "lowerdir=$SOURCE,upperdir=/srv/upper,workdir=/srv/work" overlay /srv/checkout
			cd /srv/checkout; echo motd >/etc/motd`,
		after: `cd "$WORK"; dominion pin >pin`,
		notes: map[string]note{
			"make install":   {after: "echo >>/usr/local/bin/dominion"}, // so the package is another version, to upgrade to
			"setup overlord": {first: checkInstalledFiles, install: "web1 web2"},
			"dominion ping":  {says: "web[1,2] (2): online"},
			"--validate": {
				before: "(cat /etc/nginx/nginx.conf; echo '# checked') >nginx.conf\n" + startNginx,
				says:   "reload nginx.service",
			},
			"sudo func '*'": {says: "[ ok ... ] web2"},
			"map -o -v":     {says: "wrote a copy", after: "test -s /usr/local/share/man/man1/func-build-map.1.gz"},
			"fc.Overlord":   {says: "{'web1': 1, 'web2': 1}", after: "rm /var/lib/dominion/overlord/map*"},
			"uname -s\n":    {by: "TestFleetDemo"},
			"command run":   {by: "TestFleetDemo"},
			"potsdam":       {by: "TestFleetDemo"},
			"confd query":   {by: "TestFleetDemo"},
			"provisiond":    {by: "TestFleetDemo"},
			"make demo":     {dialogue: []string{"/enter?key=", ctrlC}, status: 130},
			"make test":     {by: "make test"},
			"../dominion":   {by: "TestGoPrograms"},
			"dominion.git":  {by: "TestGoPrograms"},
		},
	}, {
		path:  "docs/daily/console.md",
		notes: map[string]note{"console": {dialogue: []string{"ssh -N -L", ctrlC}}},
	}, {
		path: "docs/start/install.md",
		before: `web1$ systemctl -q enable --now ssh nginx
			web2$ systemctl -q enable --now ssh nginx
			db1$ pg_conftool set listen_addresses '*'; echo 'hostssl all all all scram-sha-256' >>$(echo /etc/postgresql/*/main/pg_hba.conf)
			db1$ openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db1 -addext subjectAltName=DNS:db1 \
				-keyout /etc/ssl/private/ssl-cert-snakeoil.key -out db.crt; cp db.crt /etc/ssl/certs/ssl-cert-snakeoil.pem; systemctl start ssh postgresql
			new$ apt install ./` + deb + `; dominion setup overlord
			dc1$ dominion install db1 --user admin; (umask 077; dominion operator add alice >alice.token)
			laptop$ tar -C /usr/local --strip-components=1 -xf ` + tarball + `; PIN=$(cat pin)
			laptop$ dominion login --overlord dc1.example.org --pin "$PIN" --token-file alice.token alice`,
		after: "dominion machines remove clone",
		notes: map[string]note{
			"apt install":        {on: "dc2"},
			"dnf install":        {on: "site1", before: "mkdir -p /etc/dnf/vars; echo 12 >/etc/dnf/vars/releasever; echo -e '[main]\\ngpgcheck=0' >/etc/dnf/dnf.conf; dnf -qy install rpm/RPMS/*/*.rpm", dialogue: []string{"[y/N]", "y\n"}},
			"--no-overwrite-dir": {on: "laptop"},
			"make install":       {before: "cd /srv/checkout", after: `cd "$WORK"`},
			"setup overlord":     {on: "new", before: "sed -i /^address:/d /etc/dominion/overlord.yaml", says: "https://dc1.example.org", after: "sed -i /^address:/d /etc/dominion/overlord.yaml"},
			"# a new line":       {install: "clone"},
			"systemctl stop":     {on: "clone"},
			"minion reset":       {on: "clone"},
			"sed -i":             {on: "clone"},
			"darwin": {
				on: "laptop", by: night.Or("make night-manual", ""),
				after: "tar -C /usr/local --strip-components=1 -xf " + tarball,
			},
			"disable --now": {on: "clone"},
			"rm /usr":       {on: "clone"},
			"rm -r":         {on: "clone"},
			"make packages": {by: "make test-system"},
		},
	}, {
		path:  "docs/operate/upgrade.md",
		after: "dominion move 192.0.2.1",
		notes: map[string]note{
			"dominion status": {before: settle},
			"--canary":        {says: "changed: true"},
			"move":            {varies: `problem: .* fallback`},
		},
	}, {
		path: "docs/reference/configuration.md",
		notes: map[string]note{
			"retention:": {after: "cp block overlord.yaml; dominion config check overlord.yaml"},
			"overlords:": {after: `sed "s/sha256:…/$(cat pin)/" block >minion.yaml; dominion config check minion.yaml`},
		},
	}}
}

func dailyWork() []page {
	return []page{{
		path: "docs/daily/targets.md",
		notes: map[string]note{
			"sinfo":          {after: "install -D block /etc/dominion/groups.d/batch; printf '#!/bin/sh\\n[ $2 = -N ] && echo db1 || echo idle\\n' | install /dev/fd/0 /usr/bin/sinfo"},
			"--sources":      {says: "batch/idle"},
			"ping @batch":    {says: "db1"},
			"group set prod": {says: "web[1,2]", after: "dominion group delete prod"},
		},
	}, {
		path:  "docs/daily/maintenance.md",
		notes: map[string]note{"maintenance list": {says: "new disk"}},
	}, {
		path: "docs/operate/machines.md",
		notes: map[string]note{
			"--ephemeral 15m":    {varies: `reach .* over TCP`},
			"group set frontend": {after: "dominion group delete frontend"},
			"--succeeds":         {by: "TestPoolIsWarnedOfItsToken"},
			"--dry-run":          {by: "TestScripts"},
			"asks you to type":   {by: "TestScripts"},
			"--offline-for":      {by: "TestScripts"},
			"dominion script":    {by: "TestUninstallFromAfar"},
			"--reason":           {by: "TestUninstallFromAfar"},
			"rename": {after: `web2$ dominion setup minion --name shop2
				dominion machines rename shop2 web2
				web2$ dominion setup minion --name web2`},
		},
	}, {
		path: "docs/daily/orders.md",
		on:   "laptop",
		// On db1, nginx fails.
		before: "db1$ systemctl -q mask nginx",
		notes: map[string]note{
			"cleanup.py": {says: "cleaned --days 30"},
			"job watch":  {status: 3},
			"-o jsonl":   {status: 3},
			"job show":   {varies: auditCounts},
			"job rerun":  {says: "db1"},
			"--grep":     {says: "reboot.now"},
			"audit list": {says: "service.restart"},
			"--diff":     {before: "dc1$ dominion run '*' -- touch /etc/nginx/conf.d/site.conf; dominion run web2 -- touch /etc/nginx/conf.d/test.conf"},
			"log.journal": {
				before:   "web1$ systemd-run -q --unit reloads sh -c 'while sleep 0.3; do systemctl reload nginx; done'",
				dialogue: []string{"signal process", ctrlC}, status: 130, after: "web1$ systemctl stop reloads",
			},
			"reboot.now": {reboots: "web2", dialogue: []string{"to continue", "1\n"}},
			"last lines": {before: `until dominion job results "$JOB" 2>&1 | grep -q '  step 1'; do sleep 0.1; done`, status: 3},
			"job cancel": {says: "cancelled"},
			"app.secret": {before: "echo swordfish >secret", after: checkSecret},
		},
	}, {
		path:   "docs/daily/rollouts.md",
		before: "echo '# nothing' >site.conf; dominion group set rack1 web1,db1",
		notes: map[string]note{
			"db1,web1":   {status: 3, varies: stages},
			"--confirm":  {dialogue: []string{"Type yes", "yes\n"}},
			"job cancel": {says: "cancel"},
		},
	}, {
		path: "docs/daily/steps.md",
		notes: map[string]note{
			"id: up": {by: "TestFleetPatchDayAsSteps"},
			"for machine in": {
				after: "sed 's/lb1/db1/; s,/usr/local/bin/,echo ,; s/systemctl/echo/' block >roll.sh; sh roll.sh",
				says:  "undrain web2",
			},
			"dominion steps": {
				before: `echo '[{call: test.ping}, {run: test -e /srv/mended}]' >patch.yaml`, status: 3, says: "step 2 of 2",
			},
			"job rerun": {
				before: "JOB=$(dominion job list --method '*steps*' --limit 1 -o jsonl | jq -r .job); " +
					"dominion run @web -- touch /srv/mended",
				says: "from step 2",
			},
		},
	}, {
		path:   "docs/daily/schedules.md",
		before: "echo '- call: test.ping' >base.yaml",
		notes: map[string]note{
			"set drift":    {says: "drift, active"},
			"id: marker":   {after: "cp block baseline.yaml; echo 'echo ran >>/srv/baseline.log' >baseline.sh"},
			"set baseline": {before: "dominion maintenance set web2 --for 1h", says: "baseline, active", after: checkBaseline},
			"set updates":  {before: publishUpdate, says: "updates, active", after: checkUpdate},
		},
		after: "dominion schedule remove trim; dominion schedule remove drift",
	}, {
		path:   "docs/daily/files.md",
		before: "(cat /etc/nginx/nginx.conf; echo) >nginx.conf; echo hello >motd; mkdir site; echo hello >site/index.html; touch a.conf b.conf",
		notes: map[string]note{
			"motd' --dry-run":   {says: "+hello"},
			"nginx' logs":       {after: "test -e logs/web1/var/log/nginx/error.log"},
			"uploads --dry-run": {before: "dominion run web1 -- touch /srv/site/old.html", says: "old.html"},
			"--max-delete":      {after: "dominion run web1 -- test ! -e /srv/site/old.html"},
			"--canary":          {before: "echo >>nginx.conf", says: "reload nginx.service"},
			"typo.conf":         {before: "echo 'worker_prozesses 4;' >typo.conf", status: 3, varies: stages + "|" + nginxLog},
			"--reload nftables": {by: "TestGuardedChangeOfRealServices"},
			"openssl passwd":    {dialogue: []string{"Password:", "secret\n", "Password:", "secret\n"}},
		},
	}, {
		path:   "docs/daily/templates.md",
		before: `mkdir -p certs/web1 certs/web2; for m in web1 web2; do echo $m >certs/$m/key.pem; done; chmod 600 certs/*/key.pem`,
		notes: map[string]note{
			"node = ":          {after: "cp block app.conf"},
			"web: {port":       {after: "cp block prod.yaml"},
			"yaml --quiet":     {after: "web2$ grep -x 'port = 8081' /etc/app.conf"},
			"listen site":      {by: "TestGuardedChangeOfRealServices"},
			"--reload haproxy": {by: "TestGuardedChangeOfRealServices"},
			"--per-machine":    {after: "web2$ grep -x web2 /etc/ssl/app/key.pem; stat -c %a /etc/ssl/app/key.pem | grep 600"},
		},
	}, {
		path:   "docs/daily/shell.md",
		on:     "laptop",
		before: "web1$ git init -q --bare /root/repo.git",
		notes: map[string]note{
			"--user postgres":  {dialogue: leave},
			"-- top":           {dialogue: []string{"PID", "q"}},
			"forward":          {dialogue: []string{"15432", ctrlC}, status: 130},
			"connect":          {says: "nginx"},
			"ssh-config":       {after: "echo 'Include dominion.conf' >~/.ssh/config"},
			"ssh web1":         {dialogue: leave},
			"--record":         {dialogue: leave},
			"job list":         {after: "JOB=$(dominion job list --method terminal.open --limit 1 -o jsonl | jq -r .job)"},
			"--speed":          {says: "logout"}, // The reader's terminal has no echo, so the typed exit is not shown.
			"openssl pkey":     {on: "web1", says: "sha256:"},
			"plugin:":          {after: "cp block fleet.dominion.yml; install -D -t ~/.ansible/plugins/inventory contrib/ansible/dominion.py"},
			"ansible-playbook": {says: "ok=1"},
			"mitogen_linear":   {by: "TestFleetAnsiblePlaybook"},
		},
	}, {
		path: "docs/operate/monitoring.md",
		before: `openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shop.example.org -days 14 -keyout shop.key -out shop.pem
			dominion copy shop.pem 'web*:/etc/ssl/'`,
		after: "rm -r /etc/dominion/hooks.d/{event,sign}",
		notes: map[string]note{
			"dominion watch":  {dialogue: []string{"web2", ctrlC}, status: 130},
			"events --follow": {before: "dominion rule set web always --when true", dialogue: []string{"always", ctrlC}, status: 130},
			"web1 check_load": {says: "OK"},
			"checks:":         {after: "(echo 'overlords: dc1'; cat block) >checks.yaml; dominion config check --kind minion checks.yaml"},
			"name: busy":      {after: "cat minion.yaml block >rules.yaml; mv rules.yaml minion.yaml; dominion config check minion.yaml"},
			"--fleet":         {on: "laptop"},
			"ExecStart":       {after: "cp block /etc/systemd/system/dominion-audit.service"},
			"journalctl": {
				before: "until journalctl -t dominion-audit -o cat | grep leaf_hash >/dev/null; do sleep 0.2; done",
				says:   "leaf_hash",
				after:  "systemctl -q disable --now dominion-audit",
			},
			">> audit.jsonl": {before: "(until [ -s audit.jsonl ]; do sleep 0.1; done; echo written) & disown", dialogue: []string{"written", ctrlC}, status: 130},
			"tls-shop":       {after: "cp block tls.yaml"},
			"service.restart": {after: `until dominion events --open | grep -q tls-shop; do sleep 0.2; done
				dominion events --open | grep -F '(CN=shop.example.org)'
				dominion call 'web*' file.block /etc/dominion/minion.yaml name=tls absent=true
				` + restartWebAgents + "while dominion events --open | grep -q tls-shop; do sleep 0.2; done"},
			"grep -qxF": {
				before: startWeb9 + "mkdir /srv/inventory; echo web1 >/srv/inventory/machines",
				after:  "install -D block /etc/dominion/hooks.d/sign/pre/10-inventory",
			},
			"cert sign": {status: 1, says: "exit 1: web9 is not in the inventory"},
			"vetoed":    {says: "web9"},
		},
	}, {
		path: "docs/operate/metrics.md",
		notes: map[string]note{
			"operators: prometheus": {after: checkPolicy},
			"dominion reload":       {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"operator add":          {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"install -d":            {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"dominion-tokyo":        {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"dominion login":        {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"dominion whoami":       {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"scrape_configs":        {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"contrib/prometheus":    {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"promtool check":        {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"systemctl reload":      {by: "TestFleetDemoIsScrapedAsTheManualSays"},
			"promtool query":        {by: "TestFleetDemoIsScrapedAsTheManualSays"},
		},
	}, {
		path: "docs/reference/api.md",
		notes: map[string]note{
			`"web*"`:  {varies: `"timeMs":"\d+"`},
			"Minions": {says: `"web2"`},
			"Jobs":    {says: `"createdMs"`},
			"Groups":  {says: `"members"`},
			"@nosuch": {says: `"invalid_argument"`},
		},
	}, {
		path: "docs/modules/README.md",
	}, {
		path:   "docs/daily/writing-modules.md",
		except: "Python",
		before: "dominion call @web file.append /etc/dominion/minion.yaml $'modules_push: true\\n'\n" + restartWebAgents,
		notes: map[string]note{
			"describe)": {on: "web1", after: `cp block uptime; install -D -t /etc/dominion/modules.d uptime
				dc1$ until dominion modules uptime.get >/dev/null 2>&1; do sleep 0.1; done`},
			"call web1":     {says: "seconds"},
			"module remove": {dialogue: []string{"to continue", "2\n"}},
		},
	}, {
		path: "examples/README.md",
	}}
}

const restartWebAgents = "web1$ systemctl restart dominion-minion\nweb2$ systemctl restart dominion-minion\n" + settle

// tidyOldSite removes the oddities of package oldsite, for which the import exits with 3.
const tidyOldSite = `rm /mnt/old/var/lib/certmaster/certmaster/certs/old_printer.cert
sed -i '/rack/d; s/^dc2.*/& {}/' /mnt/old/var/lib/func/map
sed -i 's/second floor/second-floor/' /mnt/old/etc/func/groups
sed -i '/^\*-1234/d; /^broken/d' /mnt/old/etc/func/minion-acl.d/site.acl`

func olderSystems() []page {
	const oldModules = "/mnt/old/usr/lib/python2.7/site-packages/func/minion/modules"
	return []page{{
		path: "docs/migrate/from-func.md",
		notes: map[string]note{
			"--dry-run": {before: "mkdir -p /mnt/old; cp -r func-site/. /mnt/old\n" + tidyOldSite, says: "would be imported"},
		},
	}, {
		path:   "docs/migrate/func.md",
		before: "mkdir -p " + oldModules + " /mnt/old/etc/func/modules",
		after:  "web1$ rm -r /etc/dominion/modules.d/rack.py /etc/func/modules",
		notes: map[string]note{
			"acl_dir:": {after: "dominion call @web file.mkdir /etc/func; dominion call @web file.mkdir /etc/func/minion-acl.d\n" +
				"dominion call @web file.append /etc/dominion/minion.yaml content=@block\n" + restartWebAgents},
			"operator/alice": {after: "echo 'operator/alice = file.checksum' >>block; dominion copy block @web:/etc/func/minion-acl.d/site.acl"},
			"subject_hash":   {on: "db1", says: "db1-"},
			"ServerProxy":    {on: "laptop", after: "python3 block", says: "3"},
			"apt install":    {on: "web1"},
			"class Rack":     {after: "cp block rack.py; cp rack.py " + oldModules},
			"room = B2":      {after: "cp block Rack.conf; cp block /mnt/old/etc/func/modules/Rack.conf"},
			"func web1":      {before: "until dominion modules rack.where &>/dev/null; do sleep 0.1; done", says: "B2"},
			"--modules-out":  {says: "Rack.conf"},
		},
	}, {
		path: "examples/func/README.md",
		on:   "laptop",
	}, {
		path:   "docs/migrate/ganeti-confd.md",
		except: "Python scripts",
		notes: map[string]note{
			"cluster show": {before: awaitCandidates},
			"confd query":  {says: "web1"},
			"confd serve":  {before: "install -D -t /var/lib/ganeti config.data hmac.key", dialogue: []string{"1814", ctrlC}},
		},
	}, {
		path:   "docs/daily/writing-modules.md",
		only:   "Python",
		before: awaitCandidates + "dominion map build; dominion cluster key show >hmac.key; export PIP_BREAK_SYSTEM_PACKAGES=1 PIP_NO_INDEX=1",
		notes: map[string]note{
			"dominion.Client": {after: "python3 block", says: "web2 "},
			"is_error":        {after: "python3 block", says: "load average"},
		},
	}, {
		path: "docs/migrate/ganeti-confd.md",
		only: "Python scripts",
		notes: map[string]note{
			"asyncio":      {after: "python3 block", says: "web1"},
			"WaitForReply": {after: "python3 block", says: "web1"},
		},
	}}
}

func networkBoot() []page {
	return []page{{
		path: "docs/provision/provisioning.md",
		// This repeats docs/provision/first-boot.md with a small capsule.
		before: `mkdir -p /srv/chroots/debian13/{etc,sbin,usr}; cp /bin/busybox /srv/chroots/debian13/sbin/init; cp -a /srv/chroots/debian1{3,2}
			echo 'provision: {enabled: true, listen: "192.0.2.1:51237"}' >>/etc/dominion/overlord.yaml; systemctl restart dominion-overlord
			` + settle + `dominion boot build-initramfs
			dominion nodescript install; cp -r examples/nodescripts/init /var/lib/dominion/overlord/perceus/nodescripts/
			dominion vnfs import /srv/chroots/debian12; dominion node add 52:54:00:12:34:56 n0001 --vnfs debian12
			curl -fsS 'http://192.0.2.1:51237/boot/ipxe?mac=52:54:00:00:00:01'; install -D -t /etc/dhcp dhcpd.conf`,
		notes: map[string]note{
			"node status": {says: "n0000"},
			"node watch":  {dialogue: []string{"Ctrl-C", ctrlC}, status: 130},
			"bmc_password": {
				// ipmi_sim does not list its ciphers, and ipmitool would wait for that list.
				before: `systemd-run -q -p WorkingDirectory="$WORK/bmc" ipmi_sim -n -c lan.conf -f commands -s .
					printf '#!/bin/sh\nexec /usr/bin/ipmitool -C 3 "$@"\n' | install /dev/fd/0 /usr/local/bin/ipmitool
					until grep -q ':026F ' /proc/net/udp; do sleep 0.1; done`,
				dialogue: []string{"assword", "PASSWORD\n"},
			},
			"power cycle": {dialogue: []string{"to continue", "1\n"}, after: "grep power:0 bmc/power"},
			"dhcp-config": {after: "mkdir -p /srv/tftp; systemctl restart dnsmasq"},
		},
	}, {
		path: "docs/provision/nodescript.md",
		notes: map[string]note{
			"I am": {after: "cp block 10-greet"},
			"service.enable": {after: `web1$ until journalctl -u dominion-provisiond | grep 'I am web1'; do sleep 0.2; done
				web1$ systemctl -q disable --now dominion-provisiond`},
			"20-trap": {by: "TestDocs in internal/provision/nodescript"},
			"30-good": {by: "TestDocs in internal/provision/nodescript"},
		},
	}, {
		path: "docs/migrate/perceus.md",
		before: `mkdir -p /mnt/old/etc/perceus /mnt/old/var/lib/perceus/{nodescripts/init/all,vnfs,database}
			echo 'vnfs transfer method = http' >/mnt/old/etc/perceus/perceus.conf
			rm -r /var/lib/dominion/overlord/perceus/nodescripts/*`,
		notes: map[string]note{
			"provision:":  {after: "cp block overlord.yaml; dominion config check overlord.yaml"},
			"node status": {says: "p1"},
		},
	}}
}

// bundleHasLog checks that a support bundle has read the real journal.
const bundleHasLog = `tar -xzOf support.tar.gz dominion-bundle/overlord.log | grep -c '"msg":'; rm -f support.tar.gz`

func largerFleets() []page {
	const noCluster = "no test; the page says that Kubernetes was not tested"
	return []page{{
		path:  "docs/operate/troubleshooting.md",
		after: "dominion machines remove web3\n" + settle,
		notes: map[string]note{
			"journalctl": {on: "web1"},
			"--bundle":   {says: "wrote support.tar.gz", after: bundleHasLog},
			"--new-identity": {on: "clone", before: `dc1$ dominion token create --name web3 --to token
				tar -C /usr/local --strip-components=1 -xf ` + tarball + `; printf 'overlords: dc1\npin: %s\n' "$(cat pin)" >/etc/dominion/minion.yaml
				web2$ tar -C /var/lib/dominion -cf clone.tar minion || [ $? = 1 ] # a file may change meanwhile
				tar -C /var/lib/dominion -xf clone.tar`, after: "systemctl stop dominion-minion; rm token"},
		},
	}, {
		path: "docs/operate/alerts.md",
		notes: map[string]note{
			"allow_networks": {by: "TestFleetOperatorSetsDestinations"},
		},
	}, {
		path: "docs/operate/networks.md",
		notes: map[string]note{
			"--listen :443":       {by: "TestInstallLineThroughProxy"},
			"token create":        {by: "TestInstallLineThroughProxy"},
			"proxy_login_file":    {by: "TestInstallLineThroughProxy"},
			"frontend":            {by: "TestFleetThroughBalancer"},
			"req.ssl_sni -m":      {by: "TestFleetThroughBalancer"},
			"proxy_protocol_from": {by: "TestFleetThroughBalancer"},
			"option httpchk":      {by: "TestFleetFindsItsWayBackInEachTopology"},
			"HostSNI":             {by: "TestFleetFindsItsWayBackInEachTopology"},
		},
	}, {
		path: "docs/start/container.md",
		notes: map[string]note{
			"stage.sh":         {by: "TestFleetImageRunsAFleet"},
			"podman build":     {by: "TestFleetImageRunsAFleet"},
			"podman run -d":    {by: "TestFleetImageRunsAFleet"},
			"token create":     {by: "TestFleetImageRunsAFleet"},
			"operator add":     {by: "TestFleetImageRunsAFleet"},
			"dominion pin":     {by: "TestFleetImageRunsAFleet"},
			"dominion login":   {by: "TestFleetImageRunsAFleet"},
			"overlord health":  {by: "TestFleetImageRunsAFleet"},
			"backup --daily":   {by: "TestFleetImageRunsAFleet"},
			"dominion restore": {by: "TestFleetImageRunsAFleet"},
			"StatefulSet":      {by: "TestFleetOverlordStartsOnAVolumeWithFSGroup"},
			"create configmap": {by: noCluster},
			"kubectl exec":     {by: noCluster},
			"kind: Pod":        {by: noCluster},
			"--replicas 0":     {by: noCluster},
			"kubectl apply":    {by: noCluster},
			"kubectl attach":   {by: noCluster},
			"jsonpath":         {by: noCluster},
		},
	}, {
		path: "docs/operate/sub-overlords.md",
		only: "Move a machine to another site",
		by:   "TestFleetScheduleFollowsTheWholeLifeOfASite",
	}, {
		path:   "docs/operate/sub-overlords.md",
		except: "Move a machine to another site",
		before: "site1$ PIN=$(cat pin)",
		after:  "dominion group delete prod",
		notes: map[string]note{
			"machines --fields": {before: "until dominion ping site1 >/dev/null; do sleep 0.1; done", says: "VIA"},
			"-- uptime":         {says: "site1"},
		},
	}, {
		path:  "docs/reference/names.md",
		after: "site1$ systemctl stop dominion-overlord\ndominion cert revoke overlord/site1; rm token",
		notes: map[string]note{
			"map show  ":       {says: "site1"},
			"machines confirm": {by: "TestLabelledNameChangesItsBranchOnlyByAConfirmation"},
		},
	}, {
		path:   "docs/security/access.md",
		before: "web2$ PIN=$(cat pin)",
		after:  "db1$ systemctl stop web9\nweb2$ dominion logout\nrm token",
		notes: map[string]note{
			// Puppet gives a command no HOME.
			"refreshonly": {
				on: "web2", says: "web1",
				after: `env -i PATH=/usr/local/bin $(grep -o 'dominion call[a-z0-9. ]*' block)`,
			},
			"--to token":      {after: "rm token"},
			"cert revoke":     {says: "would revoke"},
			"machines remove": {says: "removed web9"},
			"--key":           {by: "TestFleetKeyStaysInSoftHSM"},
		},
	}, {
		path: "docs/security/policy.md",
		before: `(umask 077; dominion operator add dave >token)
			laptop$ XDG_CONFIG_HOME=$(mktemp -d) dominion login --overlord dc1 --pin "$PIN" --token-file token dave
			rm token`,
		after: "rm /var/lib/dominion/overlord/policy.yaml; dominion reload --without-policy",
		notes: map[string]note{
			"auditor": {after: usePolicy}, "policy check": {status: 3},
			"php-fpm": {after: checkPolicy}, "getDayOfWeek": {after: checkPolicy}, "at: site1": {after: checkPolicy},
			"nagios": {after: usePolicy + `try="dominion policy check nagios.only.check.run web1 check.run"
				$try check_load args=-w args=400 args=-c args=800; if $try negate args=/bin/sh; then false; fi`},
		},
	}, {
		path:   "docs/operate/settings-from-git.md",
		before: "ci1$ PIN=$(cat pin)",
		after: `dominion alert remove oncall; dominion schedule remove updates; dominion rule remove shop disk-full
			dominion group delete shop; dominion label remove '*' site role; dominion operator remove deploy
			rm token policy.yaml netbox.csv settings.sh /var/lib/dominion/overlord/policy.yaml
			dominion reload --without-policy`,
		notes: map[string]note{
			"operators: deploy": {after: printStarter + " | cat - block >policy.yaml"},
			"Name,Status":       {after: "cp block netbox.csv"},
			"set -eu":           {after: "cp block settings.sh"},
		},
	}, {
		path: "docs/security/sso.md",
		notes: map[string]note{
			"runners":         {after: checkOverlord},
			"login --sso":     {by: "TestFleetSignOnInBrowserAndByDeviceCode"},
			"microsoftonline": {after: checkOverlord}, "accounts.google": {after: checkOverlord},
			"example.okta": {after: checkOverlord}, "realms/staff": {after: checkOverlord},
			"application/o": {after: checkOverlord},
		},
	}, {
		path:   "docs/operate/backup.md",
		except: "Replace a dead server",
		before: "mkdir /backup; ssh-keygen -q -t ed25519 -N '' -f backup-key",
		notes: map[string]note{
			"backup /backup/dominion.tar.gz\n": {varies: auditCounts + `|\d+ machines`},
			"--identity":                       {says: "; encrypted"},
			"to_keys:": {after: `cp backup-key.pub /etc/dominion/backup.pub; cat block >>/etc/dominion/overlord.yaml
				systemctl start dominion-backup; dominion backup verify /mnt/backup/dominion/* --identity backup-key`, says: "/etc/dominion/backup.pub"},
			"--replace":  {says: "old files", after: settle + "dominion recover --confirm"},
			"retention:": {after: "cp block overlord.yaml; dominion config check overlord.yaml"},
		},
	}, {
		path:   "docs/operate/standby.md",
		before: "cp db.crt /etc/db.crt",
		notes: map[string]note{
			"createuser": {dialogue: []string{"role:", "PASSWORD\n", "again:", "PASSWORD\n"}},
			"pg_restore": {
				before: "dc2$ systemctl stop dominion-overlord\nsystemctl stop dominion-overlord\n" +
					"db1$ sudo -u postgres psql -c 'drop database dominion' -c 'create database dominion owner dominion encoding utf8 template template0'",
				after: "systemctl start dominion-overlord\n" + settle +
					"dominion audit verify\ndc2$ systemctl start dominion-overlord",
			},
			"token create": {
				before: "echo \"URL='$URL'\" >url; cp ~/.pgpass pgpass\ndc2$ . ./url; PIN=$(cat pin); cp db.crt /etc; cp pgpass ~/.pgpass",
			},
			"--join": {
				after: `dc1$ dominion operator add carol >token
					laptop$ dominion login --overlord dc2,dc1 --pin "$PIN" --token-file token carol; dominion run -t web1 -- true
					rm token`,
			},
		},
	}, {
		path: "docs/security/security.md",
		notes: map[string]note{
			"overlords:": {on: "new", after: `sed "s/sha256:…/$(dominion pin)/" block >next.yaml`},
			"cp /etc": {
				before: "until dominion ping web1,web2,db1 >/dev/null 2>&1; do sleep 0.2; done",
				after:  "until dominion run '*' -- systemctl is-active -q dominion-minion && ! dominion run '*' -q -- systemctl is-active -q dominion-next; do sleep 0.2; done",
			},
		},
	}}
}

// rosterPages come last, since root gives no orders afterwards. Alice and Bob share a laptop here.
func rosterPages() []page {
	const asAlice, asBob = "export DOMINION_CONTEXT=a DOMINION_SSH_KEY=a; unset XDG_CONFIG_HOME\n",
		"export DOMINION_CONTEXT=b DOMINION_SSH_KEY=b; unset XDG_CONFIG_HOME\n"
	const asAssistant = "unset DOMINION_CONTEXT DOMINION_SSH_KEY; export XDG_CONFIG_HOME=/srv/assistant\n"
	const digest = `[0-9a-f]{64}`
	yes := []string{"[y/N]", "y\n"}
	return []page{{
		path: "docs/security/roster.md",
		on:   "laptop",
		before: `new$ dominion pin >pin; (umask 077; dominion operator add alice >a.token; dominion operator add bob >b.token)
			dominion login --context a --overlord new --pin "$(cat pin)" --token-file a.token alice
			dominion login --context b --overlord new --pin "$(cat pin)" --token-file b.token bob
			for key in a b s; do ssh-keygen -q -t ed25519 -N '' -f $key; done
			new$ ` + printStarter + ` | sed '/bob/d; s/alice/alice,bob/'` + installPolicy + asAlice,
		notes: map[string]note{
			"roster sign": {before: asBob, dialogue: yes}, "roster status": {varies: digest + `|\d+\s+more`},
			"-Y verify": {says: "Good"},
			"emergency": {after: `dominion roster show | sed '/^teams:/,$d' | cat - block | dominion roster edit --file -
				` + asAlice + `dominion roster sign --yes $(dominion roster show --draft -o json | jq -r .digest)`},
			"--show":           {before: asBob + "ID=$(dominion approve -o jsonl | jq -r .id)", varies: digest},
			"$ID\"\n":          {dialogue: yes, says: "approved by bob"},
			"roster: required": {after: "cp block policy.yaml; chmod 600 policy.yaml; dominion config check policy.yaml"},
			"policy check":     {status: 3, varies: `line \d+`},
		},
	}, {
		path:   "docs/daily/assistant.md",
		on:     "laptop",
		before: asAssistant,
		notes: map[string]note{
			"dominion login": {before: "PIN=$(cat pin)"},
			"mcp check": {before: asBob + `jq -r .roster_person setup.json >person
				{ dominion roster show | sed '/^people:/r person'; jq -r .roster_policy setup.json; } >next.yaml
				dominion roster edit --file - <next.yaml
				` + asAlice + `dominion roster sign --yes $(dominion roster show --draft -o json | jq -r .digest)
				` + asAssistant},
			".detail":         {varies: `line \d+`},
			"--show":          {before: asBob, varies: digest},
			"asked.json)\"\n": {dialogue: yes, says: "approved by bob"},
			"tool job":        {before: asAssistant},
		},
	}}
}
