#!/bin/sh
# image.sh DIR LOGIND VERSION makes a small system for node.sh, with a stand-in for the kernel VERSION.
# image.sh DIR LOGIND ROOT PROGRAM makes one for a virtual machine, with the kernel below ROOT and a few of its modules.
set -eu
mkdir "$1"
cd "$1"
mkdir -p bin sbin boot etc usr/bin usr/lib proc sys dev run/dbus tmp var/lib
ln -s usr/lib lib
cp "$(command -v busybox)" bin/busybox
cp "$2" sbin/logind
basename "$1" >etc/image
printf 'root:x:0:0::/:/bin/sh\nmunge:x:101:102::/:/bin/false\n' >etc/passwd
if [ $# = 3 ]; then
	ln -s /dev/dominion usr/bin/dominion
	echo "Linux version $3" >"boot/vmlinuz-$3"
	mkdir -p "lib/modules/$3/kernel"
	touch "lib/modules/$3/kernel/none.ko"
else
	cp "$4" usr/bin/dominion
	cp "$3"/boot/vmlinuz-* boot/
	lib=$PWD/lib
	(
		cd "$3/lib/modules/.." 2>/dev/null || cd "$3/usr/lib"
		find modules -type f \( -name 'modules.*' -o -name 'virtio*' -o -name '*failover*' -o -name 'dummy.ko*' \) \
			-exec cp --parents -t "$lib" {} +
	)
	find lib/ -name 'dummy.ko.xz' -exec xz -d {} +
fi
cat >sbin/init <<'END'
#!/bin/busybox sh
export PATH=/bin:/sbin:/usr/bin
/bin/busybox --install -s /bin
rm /bin/rpm /bin/dpkg
hostname "$(cat /etc/hostname)"
echo "image $(cat /etc/image) runs"
dominion minion &
logind
kill $!
wait
reboot -f 2>/dev/null
END
chmod +x sbin/init
