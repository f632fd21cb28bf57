package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret/credential"
)

// PullImage puts the image of a former database on this node, to replay its WAL; see fsm.Database.Former. The credential that the
// database had is unknown, so it tries none, and then each one for the registry that the project may use. If the recorded digest is
// unavailable, the tag's current image will do: a replay uses no collations, and PostgreSQL refuses another major version's data.
func (a *Agent) PullImage(ctx context.Context, w *fsm.Deployment) (fsm.ImageRef, error) {
	st, exact := &step{a: a, d: w, log: &stepLog{logger: a.cfg.Logger}}, w.Source.Image.Reference
	references, credentials := []string{exact}, []string{""}
	if tagged, _, _ := strings.Cut(exact, "@"); strings.LastIndex(tagged, ":") > strings.LastIndex(tagged, "/") {
		references = append(references, tagged)
	}
	for c := range a.cfg.Replica.State().Credentials() {
		if c.Kind == fsm.CredentialRegistry && c.Serves(w.Project) && credential.RegistryHost(c.Server) == registryOf(exact) {
			credentials = append(credentials, c.Name)
		}
	}
	var first error
	for _, reference := range slices.Compact(references) {
		for _, name := range credentials {
			img, err := st.pullWith(ctx, reference, name)
			if err == nil {
				return img, nil
			}
			first = cmp.Or(first, err)
		}
	}
	return fsm.ImageRef{}, errs.New(errs.CodeOf(first), "node %s cannot pull %s: %s", a.cfg.Node, exact, st.log.masked(errs.From(first).Message))
}

// pullWith returns an image that the project may use, and pulls it with the named credential if this node lacks it.
func (st *step) pullWith(ctx context.Context, reference, name string) (fsm.ImageRef, error) {
	c, err := st.a.credential(ctx, st.d.Project, name, st.log)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	img, err := st.a.cfg.Apps.Images.Pull(ctx, fsm.Image{Reference: reference, Pull: fsm.PullMissing}, c, st.log.progress)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	return img, st.authorizeLocal(ctx, img, c)
}
