package docker

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

func TestForkBuildsAndTheSharedBridge(t *testing.T) {
	const preview, allowed = "pr7--shop", errs.Code("")
	on := func(project, network string) string {
		return fmt.Sprintf(`[{"Labels": {%q: %q}, "NetworkSettings": {"Networks": {%q: {}}}}]`, daemon.LabelProject, project, network)
	}
	icc := func(value string) string { return fmt.Sprintf(`{"Options": {%q: %q}}`, optionICC, value) }
	for name, test := range map[string]struct {
		fork, inUse        bool
		containers, bridge string // the engine's responses; "" for an error
		want               errs.Code
	}{
		"branch":             {false, true, "", "", allowed},
		"icc enabled":        {true, true, "[]", icc("true"), errs.Policy},
		"icc not reported":   {true, true, "[]", "{}", errs.Policy},
		"icc disabled":       {true, true, "[]", icc("false"), allowed},
		"inspection fails":   {true, true, "[]", "", errs.DockerError},
		"listing fails":      {true, false, "", icc("true"), errs.DockerError},
		"leftover container": {true, false, on("payroll", "bridge"), icc("true"), errs.Policy},
		"own container":      {true, false, on(preview, "bridge"), icc("true"), allowed},
		"project network":    {true, false, on("payroll", "kontiki0"), icc("true"), allowed},
	} {
		t.Run(name, func(t *testing.T) {
			f := newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
				body, status := "", http.StatusInternalServerError
				switch path := r.URL.Path; {
				case strings.HasSuffix(path, "/containers/json"):
					body = test.containers
				case strings.HasSuffix(path, "/networks/bridge"):
					body = test.bridge
				case strings.Contains(path, "/images/"):
					status = http.StatusNotFound
				}
				if body == "" {
					w.WriteHeader(status)
				}
				fmt.Fprint(w, body)
			})
			e, b := openAt(t, f), engine.Build{Project: preview, Deployment: fsm.NewID(), Fork: test.fork, BridgeInUse: test.inUse}
			if test.want == allowed {
				if err := e.CheckForkBuild(t.Context(), b); err != nil {
					t.Fatal(err)
				}
				return
			}
			_, err := e.Build(t.Context(), b, toolbox.DiscardProgress)
			if errs.CodeOf(err) != test.want || f.changes.Load() != 0 {
				t.Fatalf("got %v after %d mutating requests, want %s", err, f.changes.Load(), test.want)
			}
			if hint := errs.From(err).Hint; test.want == errs.Policy && (errs.Transient(err) || !strings.Contains(hint, `"icc": false`) || strings.Contains(err.Error()+hint, "payroll")) {
				t.Errorf("got %v with the hint %q", err, hint)
			}
		})
	}
}
