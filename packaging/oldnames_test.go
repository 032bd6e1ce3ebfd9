//go:build system

package packaging_test

import "testing"

// make install and make uninstall leave the files of a real Func and Perceus as they are, and shadow none.
func TestInstallYieldsToOtherSoftware(t *testing.T) {
	t.Parallel()
	here(t, `source=$PWD/..; cd `+t.TempDir()+`
		theirs='usr/bin/func usr/local/bin/provisiond usr/local/bin/func-grep usr/sbin/perceus
			usr/share/man/man8/funcd.8.gz usr/lib/python3/dist-packages/func/__init__.py'
		for file in $theirs; do echo theirs | install -D /dev/stdin $file; done
		for round in 1 2; do make -C "$source" -o build install DESTDIR="$PWD" 2>&1; done

		set -x
		for file in bin/func bin/perceus share/man/man1/func.1.gz share/man/man1/funcd.1.gz; do
			test ! -L usr/local/$file
		done
		test "$(ls usr/local/lib/python3*/*-packages)" = dominion
		usr/local/bin/func-build-map --version
		zgrep onlyalive usr/local/share/man/man1/func-build-map.1.gz

		rm usr/local/bin/certmaster-ca; echo theirs >usr/local/bin/certmaster-ca
		site=$(echo usr/local/lib/python3*/*-packages)
		echo dominion/client.py,, | install -D /dev/stdin $site/by_pip.dist-info/RECORD
		make -C "$source" uninstall DESTDIR="$PWD"
		test ! -L $site/dominion; test -s $site/dominion/client.py; rm -r $site
		for file in $theirs usr/local/bin/certmaster-ca; do grep -x theirs $file; rm $file; done
		test -z "$(find . ! -type d)"`,
		"type: dominion func\n", "Left the Python package func to", "set PYTHONPATH='/usr/local/share/dominion/python'")
}
