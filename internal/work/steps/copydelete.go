package steps

import (
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"dominion/internal/work/callargs"
)

// checkDeletion refuses a copy that deletes in a directory with another name than its source's, unless the source is
// written with a final dot. dominion copy asks in that case, and a list cannot. source is nil for other steps.
func (r *fileReader) checkDeletion(s Step, source *yaml.Node) error {
	var put callargs.PutIn
	if source == nil || json.Unmarshal(s.With, &put) != nil || !put.Delete {
		return nil
	}
	from, err := r.readText(source)
	if err != nil {
		return err
	}
	if name := filepath.Base(from); name == "." || name == path.Base(put.Path) {
		return nil
	}
	return mistakeAt(source, "copy", fmt.Errorf("this deletes all in %s that %s lacks; if you mean that, write %s",
		put.Path, from, filepath.Clean(from)+"/."))
}
