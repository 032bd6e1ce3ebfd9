package steps

import (
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/filepattern"
	"dominion/internal/work/callargs"
)

// checkDeletion has the guards of dominion copy --delete. A list cannot ask about a directory with another name than
// its source's, so it refuses that unless the source is written with a final dot. source is nil for other steps.
func (r *fileReader) checkDeletion(s Step, source *yaml.Node) error {
	var put callargs.PutIn
	if source == nil || json.Unmarshal(s.With, &put) != nil || !put.Delete {
		return nil
	}
	from, err := r.readText(source)
	if err != nil {
		return err
	}
	whole, err := filepath.Abs(r.locate(from))
	if err != nil {
		return err
	}
	if _, err := filepattern.ParseExcludes(put.Spare); err != nil {
		return mistakeAt(source, "spare", err)
	}
	if err := filepattern.CheckSpared(put.Spare, whole, put.Path); err != nil {
		return mistakeAt(source, "spare", err)
	}

	if name := filepath.Base(from); name == "." || name == path.Base(put.Path) {
		return nil
	}
	return mistakeAt(source, "copy", fmt.Errorf("this deletes all in %s that %s lacks; if you mean that, write %s",
		put.Path, from, filepath.Clean(from)+"/."))
}
