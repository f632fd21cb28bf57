// Package apidiff_test compares the exported Go API of the public packages with that of each released version. `make lint` runs it.
package apidiff_test

import (
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/released"
)

// public lists the packages that the compatibility promise covers.
var public = []string{"kontiki/api", "kontiki/client", "kontiki/errs", "kontiki/fsm", "kontiki/inventory", "kontiki/pki"}

// The only incompatible changes since a released version are those listed in testdata/<version>.txt.
func TestPublicPackagesStayCompatible(t *testing.T) {
	testtier.Slow(t)
	current := load(t, ".")
	for _, v := range released.All {
		t.Run(v.Name, func(t *testing.T) {
			file := filepath.Join("testdata", v.Name+".txt")
			known, found := readKnown(t, file), incompatible(load(t, v.Source(t)), current)
			for _, change := range found {
				if !slices.Contains(known, change) {
					t.Errorf("incompatible change: %s", change)
				}
			}
			if t.Failed() {
				t.Logf("Programs written for version %s must still compile: keep the old declaration, mark it deprecated, and add a new one.", v.Name)
			}
			for _, change := range known {
				if !slices.Contains(found, change) {
					t.Errorf("%s lists a change that no longer exists; remove the line: %s", file, change)
				}
			}
		})
	}
}

// load returns the types of the public packages in the module that contains dir, by import path.
func load(t *testing.T, dir string) map[string]*types.Package {
	t.Helper()
	loaded, err := packages.Load(&packages.Config{Context: t.Context(), Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, public...)
	if err != nil {
		t.Fatalf("load the packages in %s: %v", dir, err)
	}
	byPath := map[string]*types.Package{}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			t.Fatalf("load %s in %s: %v", p.PkgPath, dir, p.Errors)
		}
		byPath[p.PkgPath] = p.Types
	}
	return byPath
}

// incompatible returns one line for each incompatible change.
func incompatible(old, current map[string]*types.Package) []string {
	var lines []string
	for _, path := range public {
		for _, c := range apidiff.Changes(old[path], current[path]).Changes {
			if !c.Compatible {
				lines = append(lines, old[path].Name()+": "+c.Message)
			}
		}
	}
	return lines
}

// readKnown returns the lines of a file that are neither empty nor comments.
func readKnown(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}
