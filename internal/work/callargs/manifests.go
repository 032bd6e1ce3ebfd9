package callargs

import (
	"fmt"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/target"
)

// MaxManifests limits the entries of PutIn.Manifests.
const MaxManifests = 2000

// VarsNote says where the variables of a copy's templates came from, so that a rerun cannot lose some.
type VarsNote struct {
	Vars     map[string]string `json:"vars,omitempty" doc:"only for the record: the names of the variables that were given one by one, each with the value set" max:"1000"`
	VarsFile bool              `json:"vars_file,omitempty" doc:"only for the record: whether the templates had a file of variables"`
}

// Share is a manifest of a copy, and the machines that get it.
type Share struct {
	Machines string // Machines is folded. It is empty if all machines of the order get the manifest.
	Digest   string
	Size     int64
}

// IsFor reports whether a machine gets the share.
func (s Share) IsFor(machine string) bool {
	return s.Machines == "" || target.Contains(s.Machines, machine)
}

// FormatManifest returns a value of PutIn.Manifests.
func FormatManifest(digest blob.Digest, size int) string { return fmt.Sprintf("%s/%d", digest, size) }

// ListShares returns the manifests of a copy, in no order. Its error has the code Invalid.
func (in *PutIn) ListShares() ([]Share, error) {
	hasOne := in.Manifest != "" && in.ManifestSize > 0
	switch {
	case in.Manifests == nil && hasOne:
		return []Share{{Digest: in.Manifest, Size: in.ManifestSize}}, nil
	case in.Manifests == nil, in.Manifest != "", in.ManifestSize != 0:
		return nil, call.Errorf(call.Invalid, "expected either manifest with manifest_size, or manifests")
	}

	shares := make([]Share, 0, len(in.Manifests))
	for machines, value := range in.Manifests {
		digest, number, _ := strings.Cut(value, "/")
		size, _ := strconv.ParseInt(number, 10, 64) // After an error it is out of range.
		hasSize := size > 0 && size <= blob.MaxManifest
		if _, err := blob.ParseDigest(digest); err != nil || !hasSize || machines == "" {
			return nil, call.Errorf(call.Invalid, "manifests: the entry %.80q is invalid; expected "+
				"MACHINES=sha256:HEX/SIZE", machines)
		}
		shares = append(shares, Share{Machines: machines, Digest: digest, Size: size})
	}
	return shares, nil
}

// ChooseManifest sets Manifest and ManifestSize to those of one machine. Its error has the code Invalid.
func (in *PutIn) ChooseManifest(machine string) error {
	shares, err := in.ListShares()
	if err != nil {
		return err
	}

	found := 0
	for _, share := range shares {
		if share.IsFor(machine) {
			in.Manifest = share.Digest
			in.ManifestSize = share.Size
			found++
		}
	}
	if found != 1 {
		return call.Errorf(call.Invalid, "manifests: expected one entry for %s, but found %d", machine, found)
	}
	return nil
}
