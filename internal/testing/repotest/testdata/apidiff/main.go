// Command apidiff prints the incompatible changes of some packages, from a release to the working directory:
//
//	apidiff 'client api/...' RELEASE-FOLDER
//
// It reads the types from Go's build cache. The command of golang.org/x/exp would check the source of the whole
// module and of all its dependencies.
package main

import (
	"fmt"
	"go/token"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

func main() {
	var patterns []string
	for name := range strings.FieldsSeq(os.Args[1]) {
		patterns = append(patterns, "./"+name)
	}
	for _, change := range apidiff.ModuleChanges(loadModule(os.Args[2], patterns), loadModule(".", patterns)).Changes {
		if !change.Compatible {
			fmt.Println(change.Message)
		}
	}
}

// loadModule loads those of the packages that the module in a folder has.
func loadModule(dir string, patterns []string) *apidiff.Module {
	var present []string
	for _, pattern := range patterns {
		if _, err := os.Stat(filepath.Join(dir, strings.TrimSuffix(pattern, "/..."))); err == nil {
			present = append(present, pattern)
		}
	}
	const mode = packages.NeedName | packages.NeedExportFile | packages.NeedImports | packages.NeedDeps
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, present...)
	if err != nil || len(loaded) == 0 || packages.PrintErrors(loaded) > 0 {
		log.Fatalf("load %q in %s: %v", patterns, dir, err)
	}

	// No program can name the folder of an internal package, so such a package counts by its name alone.
	imports := make(map[string]*types.Package)
	for p := range packages.Postorder(loaded) {
		if strings.HasPrefix(p.PkgPath, "dominion/internal/") {
			imports[p.PkgPath] = types.NewPackage("dominion/internal/"+p.Name, p.Name)
		}
	}

	module := &apidiff.Module{Path: "dominion"}
	for _, p := range loaded {
		read, err := readTypes(p, imports)
		if err != nil {
			log.Fatalf("read the types of %s in %s: %v", p.PkgPath, dir, err)
		}
		module.Packages = append(module.Packages, read)
	}
	return module
}

func readTypes(p *packages.Package, imports map[string]*types.Package) (*types.Package, error) {
	f, err := os.Open(p.ExportFile)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	r, err := gcexportdata.NewReader(f)
	if err != nil {
		return nil, err
	}
	return gcexportdata.Read(r, token.NewFileSet(), imports, p.PkgPath)
}
