package source

import (
	"context"
	"io"
	"path"

	"kontiki/internal/base/disk"
)

// Texts holds some of the files of an archive's tree.
type Texts struct {
	Project []byte            // as in Survey
	Files   map[string][]byte // by path in the tree
	Count   int               // the number of all files
}

// ReadTexts returns the project file and the named files of an archive. It omits a name that is not a small regular file.
func ReadTexts(ctx context.Context, file disk.File, format Format, names ...string) (Texts, error) {
	s, err := surveyArchive(ctx, file, format, DefaultLimits, false)
	out := Texts{Project: s.Project, Files: map[string][]byte{}, Count: len(s.files)}
	if err != nil || len(names) == 0 {
		return out, err
	}
	limits := DefaultLimits
	limits.Links = true
	return out, Walk(ctx, file, format, limits, func(e Entry, r io.Reader) (err error) {
		for _, name := range names {
			if _, regular := s.files[e.Name]; regular && e.Name == path.Join(s.Root, name) && e.Size > 0 && e.Size <= maxTextSize {
				out.Files[name], err = io.ReadAll(r)
				break
			}
		}
		return err
	})
}
