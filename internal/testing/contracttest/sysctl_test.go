package contracttest

// The machine shares the host's kernel, so the rows set only parameters of its own network namespace.
func sysctlTable() table {
	return table{
		functions: `
			ttl() { sysctl -n net.ipv4.ip_default_ttl; }
			conf() { echo "net.ipv4.ip_default_ttl = $2" >"/etc/sysctl.d/$1.conf"; }
			ttl_after_boot() {
				local key=net.ipv4.ip_default_ttl before=$(ttl)
				sysctl -q $key=64; /lib/systemd/systemd-sysctl --prefix=$key; ttl; sysctl -q $key="$before"
			}`,
		prepare: `for dir in /proc/sys/net/ipv[46]; do mount --bind $dir $dir; mount -o remount,bind,rw $dir; done`,
		reset:   `rm -f /etc/sysctl.d/*; sysctl net.ipv4.ip_default_ttl=64`,
		state:   `sysctl net.ipv4.ip_{default_ttl,local_port_range,local_reserved_ports}`,
		rows: []row{
			{
				name:    "a persistent value",
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				witness: `prints 70 ttl; prints 70 ttl_after_boot`,
			},
			{
				name:    "until the next boot",
				call:    `sysctl.set net.ipv4.ip_default_ttl 70`,
				witness: `prints 70 ttl`,
				keeps:   `ttl_after_boot`,
			},
			{
				name:    "only the file has the value",
				given:   `conf 99-zz-dominion 70`,
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				witness: `prints 70 ttl`,
			},
			{
				name:    "only the kernel has the value",
				given:   `sysctl net.ipv4.ip_default_ttl=70`,
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				witness: `prints 70 ttl_after_boot`,
			},
			{
				name:    "an earlier file has another value",
				given:   `conf 99-site 80`,
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				witness: `prints 70 ttl_after_boot`,
				keeps:   `cat /etc/sysctl.d/99-site.conf`,
			},
			{
				name:    "a later file has another value",
				given:   `conf site 80`,
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				want:    refused,
				says:    "site.conf would override",
				witness: `prints 80 ttl_after_boot`,
			},
			{
				name:    "the last file has the same value",
				given:   `conf site 80; conf tuning 70`,
				call:    `sysctl.set net.ipv4.ip_default_ttl 70 persist=true`,
				witness: `prints 70 ttl; prints 70 ttl_after_boot`,
			},
			{
				name:    "a hexadecimal number",
				call:    `sysctl.set net.ipv4.ip_default_ttl 0x50`,
				witness: `prints 80 ttl`,
			},
			{
				name: "a value out of range",
				call: `sysctl.set net.ipv4.ip_default_ttl 300 persist=true`,
				want: refusedLate,
				says: "rejected the value",
			},
			{
				name:    "several numbers",
				call:    `sysctl.set net.ipv4.ip_local_port_range '20000  30000'`,
				says:    `"value":"20000\t30000"`,
				witness: `prints $'20000\t30000' sysctl -n net.ipv4.ip_local_port_range`,
			},
			{
				name:    "more numbers than the kernel takes",
				call:    `sysctl.set net.ipv4.ip_default_ttl '70 80'`,
				want:    failed,
				says:    "instead",
				witness: `prints 70 ttl`,
			},
			{
				name:    "a time that the kernel rounds to its clock",
				call:    `sysctl.set net.ipv4.neigh.lo.retrans_time_ms 250`,
				witness: `sysctl -n net.ipv4.neigh.lo.retrans_time_ms | grep -x '25[0-9]'`,
			},
			{
				name:    "the same value, which reaches the interfaces",
				given:   `sysctl net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.eth0.disable_ipv6=0`,
				call:    `sysctl.set net.ipv6.conf.all.disable_ipv6 1 persist=true`,
				witness: `prints 1 sysctl -n net.ipv6.conf.eth0.disable_ipv6`,
				undo:    `sysctl net.ipv6.conf.all.disable_ipv6=0`,
			},
			{
				name:    "the same value, which cannot be written",
				given:   `not test -w /proc/sys/net/core/somaxconn`,
				call:    `sysctl.set net.core.somaxconn "$(sysctl -n net.core.somaxconn)"`,
				want:    unchanged,
				witness: `sysctl net.core.somaxconn`,
			},
			{
				name:    "a list that the kernel respells",
				call:    `sysctl.set net.ipv4.ip_local_reserved_ports 9,7,8`,
				witness: `prints 7-9 sysctl -n net.ipv4.ip_local_reserved_ports`,
			},
			{
				name:    "an empty value",
				given:   `sysctl net.ipv4.ip_local_reserved_ports=7`,
				call:    `sysctl.set net.ipv4.ip_local_reserved_ports value=`,
				witness: `prints '' sysctl -n net.ipv4.ip_local_reserved_ports`,
			},
			{
				name: "no such parameter",
				call: `sysctl.set net.ipv4.nosuch 1 persist=true`,
				want: refused,
				says: "no parameter",
			},
			{
				name:    "a persistent value",
				given:   `conf 99-zz-dominion 70; sysctl net.ipv4.ip_default_ttl=70`,
				call:    `sysctl.forget net/ipv4/ip_default_ttl`,
				witness: `prints 64 ttl_after_boot`,
				keeps:   `ttl`,
			},
		},
	}
}
