# shellcheck shell=bash
# These functions give apt, dnf and zypper the same stand-in repositories. All test packages begin with "t-".

manager=$(cat /srv/manager 2>/dev/null) || :

prepare_managers() {
	mkdir -p /etc/rpm /etc/dnf/vars /etc/yum.repos.d /etc/zypp/{repos,multiversion}.d /srv/built /srv/hidden
	echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
	echo 9 >/etc/dnf/vars/releasever
	echo 'provides:multiversion(kernel)' >/etc/zypp/multiversion.d/kernel
	echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast
	dpkg --add-architecture i386
	cp -a /usr/bin/{apt-get,dnf,zypper} /var/lib/dpkg/status /srv/hidden

	# zypper fails with an empty database.
	have filesystem 1
	cp -a /var/lib/rpm /srv/hidden
	skip_sections updates
}

# skip_sections [SECTION]: sets inventory_skip. A scan must not run while a row replaces the manager's files.
skip_sections() {
	sed -i /^inventory_skip/d /etc/dominion/minion.yaml
	echo "inventory_skip: [$*]" >>/etc/dominion/minion.yaml
	systemctl reset-failed dominion-minion
	systemctl restart dominion-minion
	await dominion call m1 test.ping
}

# use MANAGER: the machine has only this manager, and no test packages.
use() {
	manager=$1
	echo "$1" >/srv/manager
	rm -rf /usr/bin/{apt-get,dnf,zypper} /srv/repos /usr/share/t-* /etc/t-* /etc/os-release /var/tmp/t-* \
		/var/lib/dpkg/info/t-* /var/lib/apt/{lists/*_*,extended_states} \
		/etc/apt/{sources.list,sources.list.d/*,*.d/row} \
		/etc/{yum.,zypp/}repos.d/* /etc/zypp/locks /var/cache/{dnf,zypp}/* /var/lib/{dnf,rpm}/*
	cp /srv/hidden/status /var/lib/dpkg/
	cp -a /srv/hidden/rpm /var/lib/
	echo ID=linux >/etc/os-release
	printf '[main]\nplugins=0\nbest=0\n' >/etc/dnf/dnf.conf
	cp -a "/srv/hidden/${1/apt/apt-get}" /usr/bin/
}

build_deb() {
	mkdir -p root/{DEBIAN,etc,usr/share}
	printf '%s\n' "Package: $1" "Version: $2-1" "Architecture: ${arch:-all}" 'Maintainer: x' 'Description: x' "${@:3}" |
		sed 's/^Requires/Depends/; s/ \([<>]*= [0-9-]*\)$/ (\1)/' >root/DEBIAN/control
	echo "$2" | tee "root/etc/$1" >"root/usr/share/$1"
	echo "/etc/$1" >root/DEBIAN/conffiles
	[ -z "${fails:-}" ] || printf '#!/bin/sh\nexit 1\n' | install /dev/fd/0 "root/DEBIAN/$fails"
	dpkg-deb -Znone -b root .
}

build_rpm() {
	local file=$1
	[[ $* != *multiversion* ]] || file=$1$2
	printf '%s\n' "Name: $1" "Version: $2" 'Release: 1' 'Summary: x' 'License: x' 'BuildArch: noarch' "${@:3}" \
		%description %install 'mkdir -p %{buildroot}/etc %{buildroot}/usr/share' \
		"echo $2 | tee %{buildroot}/etc/$file %{buildroot}/usr/share/$file" \
		%files "%config(noreplace) /etc/$file" "/usr/share/$file" >spec
	case ${fails:-} in
	preinst) printf '%%pre -p <lua>\nerror("no")\n' >>spec ;;
	prerm) printf '%%preun -p <lua>\nerror("no")\n' >>spec ;;
	esac
	rpmbuild -bb --quiet -D "_topdir $PWD" -D '__os_install_post %nil' spec
	mv RPMS/*/*.rpm .
}

# offer NAME VERSION [HEADER]...: puts a package into a repository. The variable repo names that, arch the
# architecture of a deb, and fails a script that fails.
offer() {
	local format=rpm folder
	[ "$manager" != apt ] || format=deb
	folder=/srv/built/$(echo "$format $* ${arch:-} ${fails:-}" | md5sum | cut -c -32)
	[ -d "$folder" ] || (mkdir "$folder" && cd "$folder" && "build_$format" "$@")
	built=$(echo "$folder"/*."$format")
	install -Dm644 -t "/srv/repos/${repo:-base}" "$built"
}

# have is offer, and installs the package too.
have() {
	offer "$@"
	if [ "$manager" = apt ]; then dpkg -i "$built"; else rpm -i "$built"; fi
}

# offer_file is offer, but puts the package into /var/tmp.
offer_file() {
	repo=loose offer "$@"
	cp "$built" "/var/tmp/$1.${built##*.}"
	rm -r /srv/repos/loose
}

# offer_fix REPOSITORY NAME VERSION: offers a package as a security fix.
offer_fix() {
	repo=$1-security offer "$2" "$3"
	echo "<updates><update type='security' version='1'><id>FIX-$2</id><pkglist><collection>
		<package name='$2' version='$3' release='1' epoch='0' arch='noarch'/>
		</collection></pkglist></update></updates>" >"/srv/repos/$1-security/updateinfo.xml"
}

index_debs() {
	for deb in *.deb; do
		dpkg-deb -f "$deb"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' "$deb" "$(wc -c <"$deb")" "$(sha256sum "$deb")"
	done >Packages
	printf 'Suite: %s\nDate: %s\nSHA256:\n %.64s %s Packages\n' \
		"$1" "$(date -Ru)" "$(sha256sum Packages)" "$(wc -c <Packages)" >Release
	echo "deb [trusted=yes] file:$PWD ./" >>/etc/apt/sources.list
}

# make_pocket SUITE COMPONENT: turns the repository SUITE.COMPONENT into a part of Ubuntu's archive.
make_pocket() (
	architecture=$(dpkg --print-architecture)
	index=$2/binary-$architecture/Packages
	mv "/srv/repos/$1.$2" /opt/row
	cd "/opt/row/$1.$2" || return
	index_debs "$1"
	install -D Packages "dists/$1/$index"
	sed "s| Packages$| $index|; 1i Origin: Ubuntu" Release >"dists/$1/Release"
	sed -i "\$c deb [trusted=yes arch=$architecture] file:$PWD $1 $2" /etc/apt/sources.list
)

index_rpms() {
	createrepo_c -q --no-database .
	[ ! -e updateinfo.xml ] || modifyrepo_c updateinfo.xml repodata
	printf '[%s]\nname=The %s\ngpgcheck=0\nbaseurl=file://%s\n' "$1" "$1" "$PWD" | tee /etc/{yum.,zypp/}repos.d/"$1".repo
	[ ! -e options ] || tee -a /etc/{yum.,zypp/}repos.d/"$1".repo <options
}

# publish enables the repositories, and fetches their lists.
publish() {
	for folder in /srv/repos/*; do
		cd "$folder" || return
		if [ "$manager" = apt ]; then index_debs "${folder##*/}"; else index_rpms "${folder##*/}"; fi
	done
	case $manager in
	apt) apt-get -qq update ;;
	dnf) dnf -q makecache ;;
	zypper) zypper -nq refresh ;;
	esac
}

hold() {
	case $manager in
	apt) apt-mark hold "$1" ;;
	dnf) echo "exclude=$1" >>/etc/dnf/dnf.conf ;;
	zypper) zypper -n addlock "$1" ;;
	esac
}

list_holds() {
	apt-mark showhold
	cat /etc/zypp/locks 2>/dev/null || :
}

would_upgrade() {
	case $manager in
	apt) apt-get -s upgrade | grep "^Inst $1" ;;
	zypper) zypper -nx update --dry-run | grep "<solvable.*name=\"$1\"" ;;
	esac
}

# pull NAME: installs a package and its dependencies with the manager.
pull() {
	publish
	"${manager/apt/apt-get}" install -y "$1"
	rm -f /etc/apt/sources.list
}

list_automatic() {
	case $manager in
	apt) apt-mark showauto ;;
	dnf) dnf -q --disableexcludes=all repoquery --installed --qf '%{name} %{reason}' | sed -n 's/ .*dependency//p' ;;
	esac | xargs
}

# prefer NAME: the manager takes a package only from the repository "own".
prefer() {
	printf 'Package: %s\nPin: release a=own\nPin-Priority: 1001\n' "$1" >/etc/apt/preferences.d/row
	echo priority=10 >/srv/repos/own/options
}

list_installed() {
	if [ "$manager" = apt ]; then
		dpkg-query -Wf '${db:Status-Status} ${Package}=${Version}\n' | sed -n 's/^installed \(t-.*\)-1$/\1/p'
	else
		rpm -qa 't-*' --qf '%{NAME}=%{VERSION}\n'
	fi | sort | xargs
}

# installed [NAME=VERSION]...: dpkg or rpm has exactly these test packages.
installed() { prints "$*" list_installed; }

# security_is STATE: the inventory has this state for the machine.
security_is() {
	local state=current
	skip_sections
	dominion call m1 agent.inventory
	dominion inventory m1 security -o csv >/srv/open.csv || [ $? = 3 ]
	skip_sections updates
	cat /srv/open.csv
	if grep -q '^m1,t-' /srv/open.csv; then state=pending; fi
	if grep -q '^m1,,' /srv/open.csv; then state=unknown; fi
	[ "$state" = "$1" ]
}
