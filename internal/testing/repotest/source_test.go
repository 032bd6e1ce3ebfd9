package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
)

// top is the repository.
const top = "../../.."

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // The parsed files stay in use, so a collection frees little.
	m.Run()
}

// parsed has a function for each root and mode, which parses the files once for all tests.
var parsed sync.Map

// parse reads the Go files below root, whatever their build tags, and returns them by path. The tests share the result.
func parse(t *testing.T, root string, mode parser.Mode) map[string]*ast.File {
	t.Helper()
	read := func() (map[string]*ast.File, error) { return parseFiles(root, mode) }
	once, _ := parsed.LoadOrStore([2]any{root, mode}, sync.OnceValues(read))
	files, err := once.(func() (map[string]*ast.File, error))()
	if err != nil || len(files) == 0 {
		t.Fatalf("read %s: %d files, %v", root, len(files), err)
	}
	return files
}

func parseFiles(root string, mode parser.Mode) (map[string]*ast.File, error) {
	files := make(map[string]*ast.File)
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.IsDir() && path != "." && (d.Name() == "testdata" || d.Name()[0] == '.'):
			return fs.SkipDir
		case strings.HasSuffix(path, ".go"):
			files[path], err = parser.ParseFile(token.NewFileSet(), filepath.Join(root, path), nil, mode|parser.SkipObjectResolution)
		}
		return err
	})
	return files, err
}
