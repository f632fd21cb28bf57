package soak

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// promote releases new code through a staging project, and deletes that project. Without APP, the model ignores staging's processes.
func promote(r *run, a *application) {
	c, staging := r.newCode(a), a.name+"-staging"
	// A node reads the promoted project file, so it cannot refer to the workstation's variables.
	source, file := r.writeSource(a, c), strings.NewReplacer(" ${APP_SECRET}", "", ", '${APP_SECRET}'", "").Replace(a.source(c)["kontiki.yaml"])
	check(r.t, os.WriteFile(filepath.Join(r.dir, source, "kontiki.yaml"), []byte(file), 0o644))
	if r.possible(r.succeeded(r.kontiki("deploy %s --project %s --env APP= --yes", source, staging))) {
		r.gather(a, c)
		if r.change(a, c, "promote %s %s --yes", staging, a.name) {
			r.remember(a)
		}
	}
	r.recover()
	r.repeat(func() bool { return !r.exists(&application{name: staging}) }, "projects delete %s --yes", staging)
}

func rollBackCode(r *run, a *application) {
	// The wiki's variable ARCHIVE must match its volumes.
	targets := slices.DeleteFunc(r.rollbackTargets(a), func(n uint64) bool { return a.name == wiki && a.deployments[n].archive != a.live.archive })
	if r.possible(len(targets) > 0) {
		r.rollBackTo(a, pick(r, targets), true)
	}
}
