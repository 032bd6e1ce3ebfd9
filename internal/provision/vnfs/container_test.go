package vnfs_test

import (
	"path/filepath"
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
	for source, want := range map[string]string{"oci": `--image NAME: ["one" `, "damaged": "layer 1 of 3: its checksum is wrong"} {
		s, _ := open(t)
		if _, err := s.Import(t.Context(), "x", vnfs.Import{Source: filepath.Join(dir, source)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", source, err, want)
		}
	}
}
