package build

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

func TestSiteRulesFromNetlifyFile(t *testing.T) {
	const rule = "[[redirects]]\nfrom = '/old'\nto = '/new'"
	for _, c := range []struct {
		name    string
		level   fsm.Level
		files   map[string]string
		from    string // the archive entry of the release's netlify.toml
		warning string
	}{
		{"next to the output", fsm.Level8, map[string]string{"netlify.toml": rule}, "netlify.toml", ""},
		{"in the output", fsm.Level8, map[string]string{"dist/netlify.toml": rule}, "dist/netlify.toml", ""},
		{"without rules", fsm.Level8, map[string]string{"dist/netlify.toml": "[build]"}, "", ""},
		{"ignored", fsm.Level8, map[string]string{"netlify.toml": rule, ".kontikiignore": "netlify.toml"}, "", ""},
		{"during an upgrade", fsm.Level7, map[string]string{"netlify.toml": rule}, "", "until all nodes are upgraded"},
		{"other hosts", fsm.Level8, map[string]string{"vercel.json": "{}", "dist/a/.htaccess": "x"}, "", "vercel.json, a/.htaccess"},
	} {
		c.files["dist/index.html"], c.files["package.json"] = "x", "{}"
		d := uploadOf(t, "", nil)
		d.Spec.Build.Output = "dist"
		found, err := Sources{level: func() fsm.Level { return c.level }}.Inspect(t.Context(), treeOf(t, c.files), d)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		m, err := source.DecodeManifest(found.Site.Encoded)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		from := ""
		if i := slices.IndexFunc(m.Files, isNetlifyFile); i >= 0 {
			if from = m.Files[i].From; from == "" {
				from = m.Root + "/" + m.Files[i].Path
			}
		}
		if has := c.from != ""; from != c.from || found.Site.Rules != has || (found.Site.RulesVersion == fsm.RulesVersion2) != has {
			t.Errorf("%s: netlify.toml is from %q, want %q; rules %t, version %d", c.name, from, c.from, found.Site.Rules, found.Site.RulesVersion)
		}
		if got := strings.Join(found.Warnings, "; "); !strings.Contains(got, c.warning) || c.warning == "" && got != "" {
			t.Errorf("%s: warnings %q, want %q", c.name, got, c.warning)
		}
	}
}

func TestSiteWithUnenforceableAccessRuleIsRejected(t *testing.T) {
	files := map[string]string{"index.html": "x", "_headers": "/*\n  Basic-Auth: team:hunter2"}
	_, err := Sources{}.Inspect(t.Context(), treeOf(t, files), uploadOf(t, "", nil))
	if errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error(), "line 2 of _headers restricts access") {
		t.Error(err)
	}
}
