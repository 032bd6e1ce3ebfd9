#!/bin/sh
# network.sh save|restore DIRECTORY keeps the kernel's addresses and routes, or puts them back.
# It skips a part whose program is missing. It restores only what differs, and removes no address or route.
cd "$2" || exit

show() { ip -brief address && ip -4 route; }

# keep FILE COMMAND... leaves no partial file under that name.
keep() {
	file=$1
	shift
	"$@" >"$file.part" && mv "$file.part" "$file"
}

# differs FILE COMMAND
differs() { [ -e "$1" ] && [ "$("$2")" != "$(cat "$1")" ]; }

if [ "$1" = save ]; then
	keep links ip -brief link show up
	keep addresses ip address save
	keep routes4 ip -4 route save
	keep routes6 ip -6 route save
	keep shown show
	exit
fi

if differs shown show; then
	while read -r link _; do
		ip link set dev "${link%@*}" up
	done <links
	ip address restore <addresses
	ip -4 route restore <routes4
	ip -6 route restore <routes6
fi
