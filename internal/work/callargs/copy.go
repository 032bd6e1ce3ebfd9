package callargs

// MethodPut is the full name of the method that writes files.
const MethodPut = "copy.put"

// PutIn is the input of copy.put.
type PutIn struct {
	Path         string `json:"path" doc:"destination of the file, or of the directory's content; its parent must exist" required:"true" pattern:"/.*" max:"4095"`
	Manifest     string `json:"manifest,omitempty" doc:"digest of the manifest; required unless manifests is given" pattern:"sha256:[0-9a-f]{64}"`
	ManifestSize int64  `json:"manifest_size,omitempty" doc:"size of the manifest in bytes" min:"1" max:"33554432"`
	Checksum     bool   `json:"checksum" doc:"has no effect: agents always compare digests"`
	DryRun       bool   `json:"dry_run" doc:"only show what would change"`

	// Older signed steps lack the following fields, so they are omitted when empty.

	Diff    bool   `json:"diff,omitempty" doc:"show what changes, as dry_run does"`
	Mode    string `json:"mode,omitempty" doc:"an octal mode for all files, or the word source for the modes in the manifest. By default an existing file keeps its mode, unless the manifest specifies owners" pattern:"(0?[0-7]{3,4}|source)?"`
	Owner   string `json:"owner,omitempty" doc:"owner of files and directories, by name or number" max:"256"`
	Group   string `json:"group,omitempty" doc:"their group, by name or number" max:"256"`
	Escaped bool   `json:"escaped,omitempty" doc:"set this for a path that is not valid UTF-8, and write each invalid byte and each percent sign in path as %XX"`

	Delete bool     `json:"delete,omitempty" doc:"once everything is copied, delete the files at the destination that are not in the manifest; the caller also needs the right to call file.remove"`
	Spare  []string `json:"spare,omitempty" doc:"patterns of paths to protect from deletion, as for rsync --exclude" max:"1000"`

	// MaxDelete is a string, because the limit 0 differs from no limit.
	MaxDelete string `json:"max_delete,omitempty" doc:"with delete: fail before anything is written if more than this number of files, directories and links would be deleted" pattern:"[0-9]{1,9}"`

	Manifests map[string]string `json:"manifests,omitempty" doc:"in place of manifest: for each folded list of machines, the digest of their manifest, a slash, and its size" max:"2000"`
	VarsNote

	Guard
}
