# shellcheck shell=sh disable=SC2034,SC2154
# The functions with which /init reaches the network. They use say, and $patience: the seconds to wait for each step.
# After a failure, $problem has the reason.
#
# A link is never taken down. A switch port with spanning tree forwards nothing for 30 to 50 s after its link came up,
# and LACP can add 90 s. Each reset or reboot would start that time again.

now() { cut -d . -f 1 /proc/uptime; }

# A driver for a bus can reveal more devices, hence the rounds.
load_drivers() {
	for round in 1 2 3; do
		cat /sys/bus/*/devices/*/modalias 2>/dev/null | sort -u | while read -r alias; do modprobe -q "$alias"; done
	done
}

# list_cards MAC prints the interface with this MAC address. Without an address it prints all network cards.
list_cards() {
	for card in /sys/class/net/*; do
		if [ -e "$card/master" ]; then continue; fi # Hyper-V has a second interface with the same address
		if [ -z "$1" ] && [ -e "$card/device" ]; then echo "${card##*/}"; fi
		if [ -n "$1" ] && [ "$(cat "$card/address" 2>/dev/null)" = "$1" ]; then echo "${card##*/}" && return; fi
	done
}

# explain_drivers says why a card may be missing or refuse to start.
explain_drivers() {
	if [ -d /lib/modules ] && [ ! -d "/lib/modules/$(uname -r)" ]; then
		say "this kernel is $(uname -r), but the initramfs has the drivers of $(ls /lib/modules)"
		say "build both together: dominion boot build-initramfs"
	fi
	dmesg 2>/dev/null | grep -iE 'firmware.*fail|fail.*firmware' | tail -n 3
	for device in /sys/bus/pci/devices/*; do
		if [ ! -e "$device/driver" ] && grep -qs '^0x02' "$device/class"; then
			say "no driver has taken the network card ${device##*/}, PCI ID $(cat "$device/vendor"):$(cat "$device/device")"
		fi
	done
	for card in $(list_cards ""); do say "found $card with MAC address $(cat "/sys/class/net/$card/address")"; done
}

# find_cards MAC loads drivers until the card that booted appears, and sets $cards.
find_cards() {
	began=$(now)
	told=$began
	while load_drivers; cards=$(list_cards "$1"); [ -z "$cards" ]; do
		if [ $(($(now) - began)) -ge "$patience" ]; then
			explain_drivers
			problem="no network interface ${1:-with a device} is known to the kernel"
			return 1
		fi
		if [ $(($(now) - told)) -ge 5 ]; then
			if [ "$told" = "$began" ]; then explain_drivers; fi
			told=$(now)
			say "waiting for a driver for the network card${1:+ $1} ($((told - began)) of $patience s)"
		fi
		sleep 1
	done
}

has_link() { [ "$(cat "/sys/class/net/$1/carrier" 2>/dev/null)" = 1 ]; }

# report_waiting says every 5 s what each card waits for. It runs in the background.
report_waiting() {
	while sleep 5; do
		for card in $cards; do
			if has_link "$card"; then
				what="a DHCP answer on $card: the link is up, but the switch port may not forward yet"
			else
				what="a link on $card: check the cable and the switch port"
			fi
			say "waiting for $what ($(($(now) - began)) of $patience s)"
		done
	done
}

# ask_dhcp ADDRESS asks on each of $cards in turn until one gets an address, and sets $dev.
ask_dhcp() {
	while [ $(($(now) - began)) -lt "$patience" ]; do
		for dev in $cards; do
			tries=$(((began + patience - $(now)) / 2 + 1))
			if [ "$dev" != "$cards" ]; then tries=3; fi
			if udhcpc -i "$dev" ${1:+-r "$1"} -n -q -t "$tries" -T 2 -s /etc/udhcpc.script >/dev/null 2>&1; then return 0; fi
		done
		sleep 1
	done
	return 1
}

# get_address ADDRESS starts $cards and gets an address by DHCP, if possible the given one.
get_address() {
	for card in $cards; do
		if ip link set "$card" up; then say "network by $card"; else explain_drivers; fi
	done
	began=$(now)
	report_waiting &
	reporter=$!
	ask_dhcp "$1"
	status=$?
	kill "$reporter"
	if [ $status = 0 ]; then
		say "address $(ip -4 -o addr show dev "$dev" | sed 's/.*inet \([^ ]*\).*/\1/') on $dev"
	elif has_link "$dev"; then
		problem="no address by DHCP on $dev after $patience s; check the DHCP server, and the VLAN of the switch port"
	else
		problem="no link on $dev after $patience s; check the cable and the switch port"
	fi
	return $status
}
