package packaging_test

// These scripts check that the manual's recipes reach their purpose. Their witnesses are the machines' own programs.
const (
	// publishUpdate offers web1 a security update that its package lists lack. With file:, apt would link to the
	// repository's lists, and so see the update without a refresh.
	publishUpdate = `web1$ publish() { sh updates.sh shop 1.0-1 $1 && sed -i s/file:/copy:/ /etc/apt/sources.list; }
		web1$ publish 1.0-1 && apt-get update && publish 1.0-2
		web1$ apt-cache policy shop | grep 'Candidate: 1.0-1'`

	checkUpdate = `dominion schedule run updates web1 --overlap
		web1$ dpkg -s shop | grep -x 'Version: 1.0-2'
		dominion schedule remove updates`

	checkSecret = `web1$ cmp secret /etc/app.secret
		web1$ runuser -u nobody -- cat /etc/app.secret 2>&1 | grep 'Permission denied'`

	// checkBaseline repeats the page's line with a shorter period, and enrols the new machine web4. The old machine
	// web2 has been in maintenance since before the recipe.
	checkBaseline = `eval "$(sed -n '/schedule set baseline/s/--every 5m/--every 10s/p' "$SOURCE"/docs/daily/schedules.md)"
		dominion token create --name web4 --to web4.token; cp /usr/local/bin/dominion program
		clone$ touch /etc/baseline.wanted; mv program /usr/local/bin/dominion
		clone$ dominion setup minion --name web4 --overlord dc1 --pin "$(cat pin)" --token-file web4.token
		clone$ while [ -e /etc/baseline.wanted ]; do sleep 0.2; done
		dominion maintenance remove web2
		dominion schedule run baseline web1,web2,web4 --overlap
		clone$ test "$(cat /srv/baseline.log)" = ran
		web1$ test ! -e /srv/baseline.log
		web2$ test ! -e /srv/baseline.log
		dominion schedule remove baseline && dominion machines remove web4
		clone$ systemctl -q disable --now dominion-minion && rm -r /var/lib/dominion/minion /etc/dominion/minion.yaml`

	// checkRestore compares the spare host with the server, after the trial of a restore.
	checkRestore = `STATE=/var/lib/dominion/overlord
		ssh dc1 sudo sha256sum $STATE/{ca/root.key,policy.yaml} | sudo sha256sum -c | grep -c OK | grep -x 2
		test "$(sudo sqlite3 $STATE/store.db 'pragma integrity_check')" = ok
		sudo sqlite3 $STATE/store.db .dump | grep -c "'web2'"
		test "$(systemctl is-active dominion-overlord)" = inactive`
)
