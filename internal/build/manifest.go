package build

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/ingress/rules"
	"kontiki/internal/source"
)

// maxManifest is the size limit for reading a stored manifest. It fits 200,000 files with names of the maximum length.
const maxManifest = 640 << 20

// ManifestOf converts a site's manifest to the form that the agent stores.
func ManifestOf(m source.Manifest) *agent.Manifest {
	return &agent.Manifest{Encoded: m.WithoutModTimes().Encode(), Files: len(m.Files), Bytes: m.Bytes(), Requires: requiredLevel(m.Later), Rules: len(ruleFiles(m)) > 0,
		Dated: func(before agent.Blob, created time.Time) []byte {
			old := source.Manifest{}
			if before != nil {
				old, _ = ReadManifest(before) // on failure, each file keeps its own modification time
			}
			return m.After(old, created).Encode()
		}}
}

// ReadManifest reads a stored manifest.
func ReadManifest(f agent.Blob) (source.Manifest, error) {
	b, err := io.ReadAll(io.LimitReader(f, maxManifest))
	if err != nil {
		return source.Manifest{}, fmt.Errorf("read the manifest: %w", err)
	}
	return source.DecodeManifest(b)
}

func requiredLevel(l source.Later) agent.RequiredLevel {
	return agent.RequiredLevel{What: l.What, Level: fsm.Level(l.Level)}
}

// ruleFiles maps the names of a site's rules files to their archive entries.
func ruleFiles(site source.Manifest) map[string]string {
	var found map[string]string
	for _, f := range site.Files {
		if f.Path == rules.RedirectsFile || f.Path == rules.HeadersFile {
			if found == nil {
				found = map[string]string{}
			}
			found[f.Path] = cmp.Or(f.From, path.Join(site.Root, f.Path))
		}
	}
	return found
}

// ruleWarnings returns a warning for each invalid line in a site's rules.
func ruleWarnings(ctx context.Context, archive agent.Blob, format source.Format, site source.Manifest) ([]string, error) {
	entries, texts := ruleFiles(site), map[string]string{}
	limits := source.DefaultLimits
	limits.Links = true // the same limits as in the inspection
	err := source.Walk(ctx, archive, format, limits, func(e source.Entry, r io.Reader) error {
		for name, entry := range entries {
			if e.Name != entry {
				continue
			}
			text, err := io.ReadAll(io.LimitReader(r, rules.MaxFileBytes+1))
			if err != nil {
				return err
			}
			texts[name] = string(text)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	_, notes := rules.ReadSite(texts[rules.RedirectsFile], texts[rules.HeadersFile])
	return notes, nil
}
