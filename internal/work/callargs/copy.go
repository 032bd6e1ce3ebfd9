package callargs

// MethodPut is the full name of the method that writes files.
const MethodPut = "copy.put"

// PutIn is the input of copy.put.
type PutIn struct {
	Path         string `json:"path" doc:"destination of the file, or of the directory's content; its parent must exist" required:"true" pattern:"/.*" max:"4095"`
	Manifest     string `json:"manifest" doc:"digest of the manifest" required:"true" pattern:"sha256:[0-9a-f]{64}"`
	ManifestSize int64  `json:"manifest_size" doc:"bytes of the manifest" required:"true" min:"1" max:"33554432"`
	Checksum     bool   `json:"checksum" doc:"compare digests even if size and time are equal"`
	DryRun       bool   `json:"dry_run" doc:"only show what would change"`

	// The first release refuses the following fields, so they are omitted when empty.

	Diff    bool   `json:"diff,omitempty" doc:"show what changes, as dry_run does"`
	Mode    string `json:"mode,omitempty" doc:"mode of all files in octal, or source for the modes of the manifest; without it an existing file keeps its mode, unless the manifest names owners" pattern:"(0?[0-7]{3,4}|source)?"`
	Owner   string `json:"owner,omitempty" doc:"owner of files and directories, by name or number" max:"256"`
	Group   string `json:"group,omitempty" doc:"their group, by name or number" max:"256"`
	Escaped bool   `json:"escaped,omitempty" doc:"path is not UTF-8: %XX stands for each invalid byte and each percent sign"`

	// Releases up to 0.3.0 refuse the following fields, and so change nothing.

	Delete bool     `json:"delete,omitempty" doc:"after a complete copy, delete what the manifest lacks; this needs the right to file.remove too"`
	Spare  []string `json:"spare,omitempty" doc:"patterns of paths that delete leaves alone, as for rsync --exclude" max:"1000"`
}
