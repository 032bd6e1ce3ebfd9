//go:build system

package vnfs_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/provision/vnfs"
)

// layered makes an image of three layers with umoci, which also unpacks it for comparison. The last layer has
// its opaque whiteout after a file that must stay, and a file below a link of a lower layer.
const layered = `
umoci init --layout oci; umoci new --image oci:one; umoci unpack --image oci:one b
(cd b/rootfs; mkdir -p etc usr/bin opt/gone/deep opt/opaque/old opt/becomes; ln -s usr/bin bin
 for f in etc/kept etc/removed etc/changed opt/gone/deep/x opt/opaque/old/x opt/becomes/x usr/bin/ping usr/bin/a; do echo $f >$f; done
 cp /bin/true init
 ln usr/bin/a usr/bin/b; ln usr/bin/a usr/bin/c; chown 7:8 etc/kept; setcap cap_net_raw+ep usr/bin/ping; mknod etc/null c 1 3)
umoci repack --refresh-bundle --image oci:one b
(cd b/rootfs; rm -r etc/removed opt/gone opt/becomes usr/bin/a; echo new >etc/changed; echo file >opt/becomes; chmod 700 opt)
umoci repack --image oci:two b
mkdir -p top/opt/opaque top/bin; echo new >top/opt/opaque/new; : >top/opt/opaque/.wh..wh..opq; echo tool >top/bin/tool
tar -cf top.tar -C top --no-recursion opt/opaque opt/opaque/new opt/opaque/.wh..wh..opq bin/tool
umoci raw add-layer --image oci:two top.tar; umoci unpack --image oci:two want
`

// skopeo writes its archives with the same library as podman save.
func TestContainerImages(t *testing.T) {
	needs(t, "umoci", "skopeo")
	dir := chroot(t, layered)
	t.Setenv("_CONTAINERS_ROOTLESS_UID", "1") // keeps skopeo's cache out of /var/lib
	t.Setenv("XDG_DATA_HOME", dir)
	const save = "skopeo --insecure-policy --tmpdir . copy -q oci:oci:two "
	for name, x := range map[string]struct{ command, image string }{
		"docker-archive": {save + `docker-archive:$1:example.test/two:1`, "example.test/two:1"},
		"oci-archive":    {save + `--dest-compress-format zstd oci-archive:$1`, ""},
		"docker-dir":     {save + `dir:$1`, ""},
		"oci-dir":        {`cp -r oci $1`, "two"},
	} {
		t.Run(name, func(t *testing.T) {
			sh(t, dir, x.command, name)
			_, node := arrives(t, vnfs.Import{Source: filepath.Join(dir, name), Image: x.image})
			sh(t, node, `touch -r "$1" .`, dir+"/want/rootfs") // the top has no entry in the layers
			sameTree(t, dir+"/want/rootfs", node)
		})
	}
	sh(t, dir, `mkdir damaged; tar -xf docker-archive -C damaged; sed -i s,usr/bin/ping$,usr/bin/pong, damaged/*.tar`)
	for source, want := range map[string]string{"oci": `--image NAME: ["one" `, "damaged": "layer 1 of 3: the checksum does not match"} {
		s, _ := open(t)
		if _, err := s.Import(t.Context(), "x", vnfs.Import{Source: filepath.Join(dir, source)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", source, err, want)
		}
	}
}

// A whiteout follows a link of a lower layer, as the files of its layer do.
func TestWhiteoutBelowLink(t *testing.T) {
	needs(t, "umoci")
	dir := chroot(t, `
mkdir -p low/etc low/usr/lib low/usr/share/sub top/lib top/share; ln -s usr/lib low/lib; ln -s /usr/share low/share
touch low/usr/lib/old low/usr/lib/kept low/usr/share/sub/old top/lib/.wh.old top/share/.wh..wh..opq top/share/new
cp /bin/true low/init; tar -cf low.tar -C low .; tar -cf top.tar -C top lib/.wh.old share/.wh..wh..opq share/new
umoci init --layout oci; umoci new --image oci:x
umoci raw add-layer --image oci:x low.tar; umoci raw add-layer --image oci:x top.tar; umoci unpack --image oci:x want`)
	_, node := arrives(t, vnfs.Import{Source: dir + "/oci"})
	const list = "find usr ! -type d | sort"
	if got, want := sh(t, node, list), sh(t, dir+"/want/rootfs", list); got != want || strings.Contains(got, "old") {
		t.Errorf("the node has\n%sand umoci unpacks\n%s", got, want)
	}
}

// Docker writes manifest.json for one platform, and an index with all. The user must choose.
func TestPlatformsBesideManifest(t *testing.T) {
	needs(t)
	files := []string{"manifest.json", `[{"Config":"blobs/x/arm64.c","RepoTags":["os:1"],"Layers":["blobs/x/arm64.l"]}]`}
	var index []string
	for _, arch := range []string{"arm64", "amd64", "s390x"} {
		index = append(index, fmt.Sprintf(`{"digest":"x:%s","platform":{"os":"linux","architecture":%[1]q}}`, arch))
		files = append(files, "blobs/x/"+arch+".c", "{}",
			"blobs/x/"+arch, fmt.Sprintf(`{"config":{"digest":"x:%s.c"},"layers":[{"digest":"x:%[1]s.l"}]}`, arch))
		if arch != "s390x" { // its layer was not saved
			files = append(files, "blobs/x/"+arch+".l", string(tarOf(t, "etc/arch", arch, "usr/x", "", "init", "i")))
		}
	}
	source := func(image string, platforms ...string) vnfs.Import {
		all := append(slices.Clone(files), "index.json", `{"manifests":[`+strings.Join(platforms, ",")+`]}`)
		return vnfs.Import{Source: "-", Stdin: bytes.NewReader(tarOf(t, all...)), Image: image}
	}
	s, _ := open(t)
	if _, err := s.Import(t.Context(), "x", source("", index...)); !strings.Contains(fmt.Sprint(err), "linux/amd64") {
		t.Errorf("without --image: %v; want the platforms to choose from", err)
	}
	for _, x := range []struct {
		in   vnfs.Import
		want string
	}{
		{source("linux/amd64", index...), "amd64"},
		{source("linux/arm64", index...), "arm64"},
		{source("os:1", index...), "arm64"},
		{source("", index[0], index[2]), "arm64"},
	} {
		if _, node := arrives(t, x.in); sh(t, node, "cat etc/arch") != x.want {
			t.Errorf("--image %q does not give %s", x.in.Image, x.want)
		}
	}
}

// With these files, systemd on the node would take it for a container.
func TestImportLeavesOutMarksOfContainers(t *testing.T) {
	needs(t)
	exported := tarOf(t, ".dockerenv", "", "run/.containerenv", "", "etc/.dockerenv", "", "usr/x", "", "init", "i")
	notes := ""
	note := func(format string, args ...any) { notes += fmt.Sprintf(format, args...) }
	_, node := arrives(t, vnfs.Import{Source: "-", Stdin: bytes.NewReader(exported), Note: note})
	if got := sh(t, node, "find . -name '.*env'"); got != "./etc/.dockerenv\n" || !strings.Contains(notes, "/.dockerenv") {
		t.Errorf("the node has %q, and the notes are %q; want only etc/.dockerenv, and a note", got, notes)
	}
}
