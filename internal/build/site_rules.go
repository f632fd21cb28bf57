package build

import (
	"cmp"
	"context"
	"io"
	"path"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/internal/base/feature"
	"kontiki/internal/ingress/rules"
	"kontiki/internal/source"
)

// siteWithRules checks a site's rules, and returns its manifest and warnings about rules that have no effect. A rule that
// restricts access but cannot be enforced is an Invalid error.
func (s Sources) siteWithRules(ctx context.Context, archive agent.Blob, format source.Format, survey source.Survey, site source.Manifest) (*agent.Manifest, []string, error) {
	level := fsm.LevelNewest
	if s.level != nil {
		level = s.level()
	}
	if !level.Has(feature.SiteRules) {
		return ManifestOf(site), nil, nil
	}
	top, found := survey.TopFiles(), ruleFiles(site)
	// Look for netlify.toml at the top of the tree first: it is usually next to the output directory, not in it.
	if i := slices.IndexFunc(top, isNetlifyFile); i >= 0 {
		found[rules.NetlifyFile] = top[i]
	} else if i := slices.IndexFunc(site.Files, isNetlifyFile); i >= 0 {
		found[rules.NetlifyFile] = site.Files[i]
	}
	files, err := readRuleFiles(ctx, archive, format, site.Root, found)
	if err != nil {
		return nil, nil, err
	}
	paths := pathsOf(site.Files)
	warnings, err := rules.CheckSite(files, paths)
	if err != nil {
		return nil, nil, err
	}
	warnings = append(rules.CheckForeign(append(pathsOf(top), paths...)), warnings...)
	netlify := rules.HasNetlifyRules(files[rules.NetlifyFile])
	if !level.Has(feature.NetlifyRules) {
		if netlify {
			warnings = slices.Insert(warnings, 0, "the rules in netlify.toml are ignored until all nodes are upgraded and the site is redeployed")
		}
		return ManifestOf(site), warnings, nil
	}
	site.Files = slices.DeleteFunc(slices.Clone(site.Files), isNetlifyFile) // never publish netlify.toml, because it may contain build secrets
	if netlify {
		i, _ := slices.BinarySearchFunc(site.Files, rules.NetlifyFile, func(f source.File, name string) int { return cmp.Compare(f.Path, name) })
		site.Files = slices.Insert(site.Files, i, found[rules.NetlifyFile])
	}
	m := ManifestOf(site)
	if m.Rules = m.Rules || netlify; m.Rules {
		m.RulesVersion = fsm.RulesVersion2
	}
	return m, warnings, nil
}

func isNetlifyFile(f source.File) bool { return f.Path == rules.NetlifyFile }

func pathsOf(files []source.File) []string {
	paths := make([]string, len(files))
	for i, f := range files {
		paths[i] = f.Path
	}
	return paths
}

// ruleFiles returns a site's _redirects and _headers by name.
func ruleFiles(site source.Manifest) map[string]source.File {
	found := map[string]source.File{}
	for _, f := range site.Files {
		if f.Path == rules.RedirectsFile || f.Path == rules.HeadersFile {
			found[f.Path] = f
		}
	}
	return found
}

// readRuleFiles reads files of the site at root from its archive.
func readRuleFiles(ctx context.Context, archive agent.Blob, format source.Format, root string, files map[string]source.File) (rules.Files, error) {
	if len(files) == 0 {
		return nil, nil
	}
	names, texts := map[string][]string{}, rules.Files{} // names maps each archive entry to the rule files that have its content
	for name, f := range files {
		entry := cmp.Or(f.From, path.Join(root, f.Path))
		names[entry] = append(names[entry], name)
	}
	limits := source.DefaultLimits
	limits.Links = true // the same limits as in the inspection
	err := source.Walk(ctx, archive, format, limits, func(e source.Entry, r io.Reader) error {
		if names[e.Name] == nil {
			return nil
		}
		text, err := io.ReadAll(io.LimitReader(r, rules.MaxFileBytes+1))
		for _, name := range names[e.Name] {
			texts[name] = string(text)
		}
		return err
	})
	return texts, err
}
