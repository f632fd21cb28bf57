package build

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestFirstDeploymentOfADockerfileGetsWarnings(t *testing.T) {
	const image, lost = "FROM node\nCOPY . .\nCMD node app.js\n", "no volume keeps /data"
	state := map[string]string{"Dockerfile": image + "ENV STATE=/data"}
	for name, c := range map[string]struct {
		tree                      map[string]string
		live, preview, unwritable bool
		want                      string // the beginning of the first warning
	}{
		"first":          {tree: state, want: lost},
		"live":           {tree: state, live: true},
		"preview":        {tree: state, preview: true},
		"cannot unpack":  {tree: state, unwritable: true},
		"subfolder":      {tree: map[string]string{"api/Dockerfile": state["Dockerfile"], "kontiki.yaml": "build: api"}, want: lost},
		"TLS":            {tree: map[string]string{"Dockerfile": image + "EXPOSE 443"}, want: "the Dockerfile exposes only port 443"},
		"file variable":  {tree: map[string]string{"Dockerfile": image, "kontiki.yaml": "env: {DB: /srv/a.db}"}, want: "no volume keeps the SQLite file"},
		"overridden ENV": {tree: map[string]string{"Dockerfile": image + "EXPOSE 80\nENV SEALED=/srv/a.db"}},
	} {
		log, dir, d := composeCluster(t), t.TempDir(), uploadOf(t, "", &api.Spec{})
		if d.Preview = c.preview; c.live {
			deployBuilt(t, log, fsm.DefaultSpec(), "false")
		}
		if c.unwritable {
			dir = os.DevNull
		}
		found, err := NewSources(dir, log.State).Inspect(t.Context(), treeOf(t, c.tree), d)
		if got := strings.Join(found.Warnings, "\n"); err != nil || !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestAPanicInTheDockerfileChecksIsLoggedAndReported(t *testing.T) {
	var log strings.Builder
	a := application{Logger: slog.New(slog.NewTextHandler(&log, nil)), d: &fsm.Deployment{ID: "D1", Project: "shop"}}
	warnings := a.runChecks(func() []string { panic("bad pattern") })
	if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "the Dockerfile check did not finish") {
		t.Errorf("got the warnings %q", warnings)
	}
	if want := `project=shop deployment=D1 panic="bad pattern" stack=`; !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q:\n%s", want, &log)
	}
}
