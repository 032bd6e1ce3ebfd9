# shellcheck shell=sh
# The part of install.sh for the names of Func, certmaster and Perceus: commands, man pages and Python packages.
# Each name is a link into Dominion's own files. None is made where it would replace or shadow other software.
: "${dest?}" "${prefix?}" "${top?}" "${list?}"
shared=$top/share/dominion
links=$shared/installed-links # Each link has two lines: its path below the prefix, and its target.

# make_link PATH TARGET
make_link() {
	mkdir -p "$top/${1%/*}"
	printf '%s\n%s\n' "$1" "$2" >>"$links"
	ln -sfn "$2" "$top/$1"
}

# remove_links: removes those that nobody has replaced since.
remove_links() {
	[ -e "$links" ] || return 0
	while read -r link && read -r target; do
		[ "$(readlink "$top/$link")" = "$target" ] || continue
		rm "$top/$link"
		# pip writes through a link, and the package is then its own.
		if grep -qs "^${link##*/}/" "$top/${link%/*}"/*.dist-info/RECORD; then mv "$dest$target" "$top/$link"; fi
	done <"$links"
	rm "$links"
}

is_taken() { [ -e "$1" ] || [ -L "$1" ]; }

# is_foreign FILE: the file exists, and is no link to dominion and none of its programs, which name their packages.
is_foreign() {
	case $(readlink "$1") in dominion | */dominion) return 1 ;; esac
	is_taken "$1" && ! grep -qsF dominion/internal/provision/provisiond "$1"
}

# find_foreign_command NAME: prints the path of another program with that name, or fails.
find_foreign_command() (
	IFS=:
	dirs=$prefix/bin:$prefix/sbin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH
	for dir in $dirs; do
		if is_foreign "$dest$dir/$1"; then
			echo "$dest$dir/$1"
			return 0
		fi
	done
	return 1
)

# has_man_page NAME
has_man_page() {
	for found in "$top"/share/man/man*/"$1".[0-9]* "$dest"/usr/share/man/man*/"$1".[0-9]*; do
		if is_taken "$found"; then return 0; fi
	done
	return 1
}

# forget_foreign_provisiond: keeps uninstall from removing a program that Perceus has put in the place of ours.
forget_foreign_provisiond() {
	if is_foreign "$top/bin/provisiond"; then sed -i '\|^bin/provisiond$|d' "$list"; fi
}

# stage_old_names STAGE: adds the targets of the links.
stage_old_names() {
	pages=$1/share/dominion/man
	bin/dominion man "$pages"
	mv "$pages/dominion-provisiond.1" "$pages/provisiond.1"
	rm "$pages"/dominion*
	gzip -9n "$pages"/*
	(cd clients/python && find certmaster dominion func \( -name '*.py' -o -name py.typed \) \
		-exec install -D -m 644 {} "$1/share/dominion/python/{}" \;)
	if find_foreign_command provisiond >/dev/null; then
		rm "$1/bin/provisiond"
		if grep -qsx bin/provisiond "$list" && ! is_foreign "$top/bin/provisiond"; then rm -f "$top/bin/provisiond"; fi
	fi
}

link_commands() {
	foreign=' '
	for name in $(bin/dominion links "$shared" --dry-run 2>/dev/null | sed '1d; s/ .*//'); do
		if other=$(find_foreign_command "$name"); then
			echo "Left $name to $other. For Dominion's, type: dominion $name"
			foreign="$foreign$name "
		elif [ "$name" != provisiond ]; then
			make_link "bin/$name" dominion
		fi
	done
	for page in "$shared"/man/*; do
		name=$(basename "$page" .1.gz)
		case $foreign in *" $name "*) continue ;; esac
		has_man_page "$name" || make_link "share/man/man1/$name.1.gz" "../../dominion/man/$name.1.gz"
	done
}

link_python() {
	python=${PYTHON:-$(PATH=/usr/bin:$PATH command -v python3 || true)}
	advice="For Dominion's Python packages, set PYTHONPATH='$prefix/share/dominion/python'"
	if [ -z "$python" ]; then
		echo "There is no python3. Repeat make install when there is one."
	elif site=$("$python" -BE packaging/python_site.py "$dest" "$prefix"); then
		for name in ${site#* }; do
			make_link "${site%% *}/$name" "$(realpath -ms "$prefix")/share/dominion/python/$name"
		done
		case $site in *func) ;; *) echo "$advice" ;; esac
	else
		echo "$advice"
	fi
}
