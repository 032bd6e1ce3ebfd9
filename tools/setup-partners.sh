#!/bin/sh
# setup-partners.sh DIR: installs conda-forge's newest versions of the programs that Dominion works with, and links
# them in DIR/bin. Each gets its own environment, or Ansible's libraries would hold Python back.
set -eu
umask 022
dir=${1:?}
command -v micromamba >/dev/null || { echo "setup-partners: micromamba is not installed" >&2; exit 1; }

# install_newest PROGRAMS PACKAGE...
install_newest() {
	programs=$1 prefix=$dir/$2
	shift
	rm -rf "$prefix"
	micromamba create -y -q --always-copy -p "$prefix" --override-channels -c conda-forge "$@"
	chmod -R go-w "$prefix" # The agent refuses a Python that others can change.
	for program in $programs; do
		ln -sf "$(realpath -es "$prefix/bin/$program")" "$dir/bin/"
	done
	echo "setup-partners: $(basename "$prefix/conda-meta/$1"-[0-9]*.json .json)"
}

mkdir -p "$dir/bin" /var/empty # This sshd confines its unprivileged part to /var/empty.
install_newest '' postgresql
install_newest python3 python
# A script for Ganeti imports asyncore, which Python 3.12 has dropped. Its package would hold Python back too.
install_newest '' pyasyncore
modules=$("$dir/bin/python3" -c 'import site; print(site.getsitepackages()[0])')
cp -R "$dir"/pyasyncore/lib/python3.??/site-packages/asyncore "$modules/"
install_newest 'ansible ansible-inventory ansible-playbook' ansible-core
install_newest 'scp sftp ssh ssh-add ssh-agent ssh-keygen sshd' openssh
install_newest 'etcd kube-apiserver kubectl' kubernetes-server kubernetes-client etcd
