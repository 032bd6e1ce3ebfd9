package callargs

import (
	"testing"

	"dominion/blob"
	"dominion/call"
)

func TestMachineTakesOnlyAnUnambiguousManifest(t *testing.T) {
	t.Parallel()
	own, other := FormatManifest(blob.Digest{1}, 7), FormatManifest(blob.Digest{2}, 9)
	digest := blob.Digest{1}.String()
	for name, tt := range map[string]struct {
		in     PutIn
		isGood bool
	}{
		"one for all":   {PutIn{Manifest: digest, ManifestSize: 7}, true},
		"its own":       {PutIn{Manifests: map[string]string{"web[1,2,3]": own, "web10": other}}, true},
		"neither":       {PutIn{}, false},
		"no size":       {PutIn{Manifest: digest}, false},
		"both":          {PutIn{Manifest: digest, ManifestSize: 7, Manifests: map[string]string{"web2": own}}, false},
		"no entry":      {PutIn{Manifests: map[string]string{"web1": own}}, false},
		"two entries":   {PutIn{Manifests: map[string]string{"web2": own, "web[1,2]": other}}, false},
		"an empty list": {PutIn{Manifests: map[string]string{"": own}}, false},
		"a bad value":   {PutIn{Manifests: map[string]string{"web2": digest}}, false},
	} {
		err := tt.in.ChooseManifest("web2")
		if tt.isGood && (err != nil || tt.in.Manifest != digest || tt.in.ManifestSize != 7) {
			t.Errorf("%s: %+v, %v", name, tt.in, err)
		}
		if !tt.isGood && call.CodeOf(err) != call.Invalid {
			t.Errorf("%s: the error is %v; want the code Invalid", name, err)
		}
	}
}
