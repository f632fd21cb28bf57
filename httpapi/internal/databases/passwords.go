package databases

import (
	"cmp"
	"maps"
	"net/url"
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
	for _, w := range state.Workloads(state.ActiveOf(state.Project(db.Project))) {
		job := state.Job(db.Project, w.Service)
		if w.Attached != "" || w.Stopped || w.OneShot && (job == nil || !state.JobEnabled(job)) {
			continue
		}
		own := w.OwnEnv()
		for _, name := range slices.Sorted(maps.Keys(own)) {
			if value, err := c.Unseal("env/"+name, own[name]); err != nil {
				return err
			} else if strings.Contains(value, password) {
				where := "its variable " + name
				if strings.HasPrefix(name, fsm.PrivateVariable("")) {
					where = "a command, hook or mounted file"
				}
				return errs.New(errs.Conflict, "%s has the database's password in %s, which would keep the old one", w.DisplayName(), where).
					WithHint("stop it first: kontiki stop %[1]s %[2]s. After the rotation, run kontiki env apply %[1]s, and start it", db.Project, cmp.Or(w.Service, "web"))
			}
		}
	}
	return nil
}
