#!/bin/sh
# node.sh NUMBER HOST:PORT PROGRAM is a diskless node in namespaces, on the bridge br0 of 10.77.0.0/24. Its MAC address
# is 52:54:00:00:00:NUMBER, in hex. It plays the firmware, and runs the initramfs that HOST:PORT serves; when process 1
# exits, it boots again. No kernel starts: /proc only shows its version and its arguments. PROGRAM is /dev/dominion.
set -eu
mac=$(printf '52:54:00:00:00:%02x' "$1")
case ${4:-} in
"")
	exec unshare --net --mount --pid --kill-child "$0" "$@" power 3</proc/self/ns/net
	;;
power)
	mount -t proc proc /proc
	ip link add eth0 address "$mac" type veth peer name "n$1-$(date +%N)" netns /proc/1/fd/3
	peer=$(ip -o link show eth0 | sed 's/.*@if\([0-9]*\):.*/\1/')
	port=$(nsenter --net=/proc/1/fd/3 ip -o link | sed -n "s/^$peer: \([^@]*\)@.*/\1/p")
	nsenter --net=/proc/1/fd/3 ip link set "$port" master br0 up
	exec 3<&-
	ip address add "10.77.0.$(($1 + 100))/24" dev eth0
	ip link set eth0 up
	while :; do
		unshare --mount --pid --uts --ipc --kill-child "$0" "$1" "$2" "$3" boot </dev/null || :
		sleep 1
	done
	;;
esac

script=$(busybox wget -qO- "http://$2/boot/ipxe?mac=$mac")
echo "$script" | sed -n 's/^echo \(.* is \)/\1/p'
kernel=$(echo "$script" | sed -n 's/^kernel \(.*\) || goto again/\1/p')
[ -n "$kernel" ]
mount -t tmpfs -o mode=755 root /mnt
cd /mnt
busybox wget -qO kernel "${kernel%% *}"
busybox wget -qO- "$(echo "$script" | awk '/^initrd/ { print $4 }')" | gzip -d | busybox cpio -id 2>/dev/null

mount -t tmpfs dev dev
echo "${kernel#* }" >dev/cmdline
LC_ALL=C grep -aoE -m 1 '[0-9]+\.[0-9]+\.[0-9]+[-+.a-z0-9]*' kernel | head -n 1 >dev/osrelease
cp -a /dev/null /dev/zero /dev/urandom dev/
touch dev/dominion
mount --bind -o ro "$3" dev/dominion
echo 'find_cards() { :; }; get_address() { :; }' >etc/network.sh
sed -i -e 's/reboot -f/exit 1/; /^modprobe/d; s,-c /dev/console ,,; s/^mount -t sysfs/& -o ro/' \
	-e '/--install/a mount --bind /dev/cmdline /proc/cmdline; mount --bind /dev/osrelease /proc/sys/kernel/osrelease' init
exec env -i "$(command -v setpriv)" --bounding-set -sys_boot,-sys_module,-sys_time "$(command -v chroot)" . /init
