package databases

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/database/attach"
)

// newPasswords returns the variables of the database that b updates, with new passwords.
func newPasswords(c *rest.Call, b fsm.DatabaseUpdate) (map[string]fsm.Sealed, error) {
	if err := c.CatchUp(); err != nil { // the database may just have been added through another node
		return nil, err
	}
	state := c.Replica.State()
	db, err := state.AttachedDatabase(b.Project, b.Service)
	if err != nil {
		return nil, err
	}
	d, err := attach.Copy(db)
	if err != nil {
		return nil, err
	}
	env, err := c.SealEnv(d.Env)
	if err != nil {
		return nil, err
	}
	return env, checkCopies(c, state, db)
}

// checkCopies returns an error if a running service or job has the database's password in a variable that a rotation does not update.
func checkCopies(c *rest.Call, state *fsm.State, db *fsm.Deployment) error {
	text, err := c.Unseal("env/"+db.Variable(), db.Spec.Env[db.Variable()])
	if err != nil {
		return err
	}
	address, err := url.Parse(text)
	if err != nil {
		return errs.New(errs.Internal, "the URL of database %s is invalid", db.Service) // err quotes it
	}
	password, _ := address.User.Password()
	// A copy may already have an earlier password.
	copied := regexp.MustCompile(fmt.Sprintf(`%s|:[a-z2-7]{%d}@%s`, regexp.QuoteMeta(password), len(password), regexp.QuoteMeta(address.Host)))
	var services, places []string
	for _, w := range state.Workloads(state.ActiveOf(state.Project(db.Project))) {
		running := runningFrom(state, w)
		if w.Attached != "" || len(running) == 0 {
			continue
		}
		own := w.OwnEnv()
		for _, name := range slices.Sorted(maps.Keys(own)) {
			value, err := c.Unseal("env/"+name, own[name])
			if err != nil {
				return err
			}
			if !copied.MatchString(value) {
				continue
			}
			if strings.HasPrefix(name, "KONTIKI_") {
				name = "a command, hook or mounted file"
			}
			services, places = append(services, running...), append(places, name+" of "+strings.Join(running, ", "))
			break
		}
	}
	if len(services) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "these values contain the database's password, and would keep the old one: %s", strings.Join(places, "; ")).
		WithHint("run kontiki stop %[1]s %[2]s, repeat this command, update any copy that you made with kontiki env set, "+
			"run kontiki env apply %[1]s, and then kontiki start %[1]s %[2]s", db.Project, strings.Join(services, " "))
}

// runningFrom returns the names of the service and the jobs that use the workload's variables, unless they are stopped.
func runningFrom(state *fsm.State, w *fsm.Deployment) (names []string) {
	if !w.Stopped && !w.OneShot && w.Replica == 0 {
		names = append(names, cmp.Or(w.Service, "web"))
	}
	for j := range state.JobsOf(w.Project) {
		if j.Deployment == w.ID && state.JobEnabled(j) {
			names = append(names, j.Spec.Name)
		}
	}
	return names
}
