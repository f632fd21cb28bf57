package upload

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/api"
	"kontiki/fsm"
)

func TestScanKeepsLiveSitesThatLookLikeApplications(t *testing.T) {
	for name, tt := range map[string]struct {
		files    string
		inherits bool
		detected bool
		warning  string
	}{
		"application":        {files: "composer.json public/index.php public/index.html", detected: true},
		"inherited build":    {files: "composer.json public/index.php public/index.html", inherits: true},
		"site in one folder": {files: "public/index.php public/index.html", warning: "set build.auto"},
		"site":               {files: "index.html app.js"},
		"site with a server": {files: "index.html index.php Procfile", warning: "set build.auto"},
	} {
		c, tree := Content{Path: t.TempDir(), Inherits: tt.inherits, Live: fsm.Shape{Kind: fsm.ShapeFiles}}, fstest.MapFS{}
		for file := range strings.FieldsSeq(tt.files) {
			tree[file] = &fstest.MapFile{Data: []byte(map[bool]string{true: "web: php -S :80", false: "{}"}[file == "Procfile"])}
		}
		if err := os.CopyFS(c.Path, tree); err != nil {
			t.Fatal(err)
		}
		err := c.ScanFolder("p", &api.Spec{})
		warnings := strings.Join(c.Warnings, "\n")
		if err != nil || c.Detected != nil != tt.detected || !strings.Contains(warnings, tt.warning) || tt.warning == "" && warnings != "" {
			t.Errorf("%s: detected %v, warnings %q, error %v", name, c.Detected, warnings, err)
		}
	}
}

func TestDetectionSeesTheVariablesOfTheRequest(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"package.json": {Data: []byte(`{"scripts": {"start": "node server.js"}, "dependencies": {"better-sqlite3": "11"}}`)},
		"server.js":    {Data: []byte(`new Database(process.env.DATABASE_URL || "app.db"); app.listen(process.env.PORT)`)},
	}); err != nil {
		t.Fatal(err)
	}
	for want, env := range map[bool]map[string]string{true: nil, false: {"DATABASE_URL": "postgres://db/app"}} {
		c := Content{Path: dir}
		if err := c.ScanFolder("p", &api.Spec{Env: env}); err != nil || strings.Contains(strings.Join(c.Detected.Warnings, "\n"), "app.db") != want {
			t.Errorf("with %v: plan %+v, error %v", env, c.Detected, err)
		}
	}
}

func TestAGeneratedBuildListsItsServicesAndJobs(t *testing.T) {
	for procfile, want := range map[string]string{"web: a": ",report", "web: a\nworker: b": "web,worker,report"} {
		c := Content{Path: folderOf(t, map[string]string{"requirements.txt": "flask", "Procfile": procfile})}
		if err := c.ScanFolder("p", &api.Spec{Jobs: []fsm.JobSpec{{Name: "report"}}}); err != nil || strings.Join(c.Services(), ",") != want {
			t.Errorf("the services are %q, want %s: %v", c.Services(), want, err)
		}
	}
}

func TestASuggestedEnvFileIsCheckedForProduction(t *testing.T) {
	for _, tt := range []struct{ env, ignored, suffix string }{
		{"APP_DEBUG=true\nAPP_ENV=local", ".env", "a production value for APP_DEBUG, APP_ENV"},
		{"APP_KEY=hunter2\nJWT_SECRET=\nMAPS_KEY=a", "*.log", "a new secret for APP_KEY"},
		{"OWNER_PASSWORD=a\nDB_PASSWORD=b", "*.log", "a new secret for OWNER_PASSWORD"},
		{"APP_KEY=hunter2\nAPP_DEBUG=false", ".env", "or run kontiki env set"},
	} {
		c := Content{Path: folderOf(t, map[string]string{"index.php": "", ".env": tt.env, ".gitignore": tt.ignored})}
		if err := c.ScanFolder("p", &api.Spec{}); err != nil || len(c.Warnings) != 1 || !strings.HasSuffix(c.Warnings[0], tt.suffix) {
			t.Errorf("%q: warnings %q, error %v", tt.env, c.Warnings, err)
		}
	}
}
