package dashboard

import (
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

const (
	pastedFile     = "compose.yaml" // the name under which a pasted compose file is deployed
	maxPastedSize  = 256 << 10
	variablePrefix = "var." // prefix of the form fields for missing variables
)

// pastedListing describes a pasted compose file as a folder that contains only that file.
func pastedListing(content string) *listing {
	return &listing{Files: []listedFile{{Path: pastedFile, Size: int64(len(content))}}, Texts: map[string]string{pastedFile: content}}
}

func checkPasted(content string) error {
	switch {
	case strings.TrimSpace(content) == "":
		return errs.New(errs.Invalid, "a compose file is required").WithField("content").WithHint("paste the content of compose.yaml")
	case len(content) > maxPastedSize:
		return errs.New(errs.TooLarge, "the compose file is larger than %d KiB", maxPastedSize>>10).WithField("content").WithHint("deploy the folder that contains the compose file instead")
	}
	return nil
}

// editPasted shows the deploy form with the project's compose file.
func editPasted(v *request) (string, error) {
	file, err := v.api.RevealComposeFile(v.Context(), v.project())
	if err != nil {
		return "", err
	}
	v.result = new(pasteView(v.project(), file))
	return "", nil
}

// pasteForm is the same page without the file, which only a POST request reveals.
func pasteForm(v *request) (view, error) { return pasteView(v.project(), api.ComposeFile{}), nil }

func pasteView(project string, file api.ComposeFile) view {
	form := deployForm{Project: project, From: fromCompose, Inherit: api.InheritLive, Content: file.Content, Base: project + " " + file.Source}
	return view{name: "deploy", title: "Deploy " + project, data: deployPage{Form: form}}
}

// checkBase returns an error if an edited compose file would undo a deployment that was made after the editor was opened.
func (v *request) checkBase(f deployForm) error {
	project, source, _ := strings.Cut(f.Base, " ")
	if f.From != fromCompose || f.Preview || project != f.Project || source == "" {
		return nil
	}
	recent, err := v.api.Deployments(client.WithConsistentReads(v.Context()), client.Filter{Project: project, Limit: 100})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(recent.Items, func(d fsm.Deployment) bool {
		return !d.Preview && (d.Status == fsm.StatusActive || !d.Status.Terminal())
	})
	if i >= 0 && recent.Items[i].Source.Digest != source {
		return errs.New(errs.Conflict, "deployment #%d has changed the compose file since you opened it", recent.Items[i].Number).
			WithHint("copy your changes, and edit the project's current compose file")
	}
	return nil
}

// packPasted returns a function that writes an archive with the pasted file.
func packPasted(content string) func(io.Writer) error {
	return func(w io.Writer) error {
		packer := source.NewPacker(w, pastedFile)
		if err := packer.Add(pastedFile, time.Time{}, strings.NewReader(content)); err != nil {
			return err
		}
		return packer.Close()
	}
}

// saveVariables stores the values that were entered for missing variables. They become project variables, so that they outlive a
// failed deployment. A preview must not change the project, so it gets them in its own request.
func (v *request) saveVariables(project string, in *api.Deploy, fields url.Values) error {
	values := map[string]string{}
	for key := range fields {
		if name, ok := strings.CutPrefix(key, variablePrefix); ok && fields.Get(key) != "" {
			values[name] = fields.Get(key)
		}
	}
	if len(values) == 0 {
		return nil
	}
	if in.Preview {
		in.Spec.Env = values
		return nil
	}
	// A variable that someone has set since the plan was shown may already be the password of a database.
	existing, err := v.api.Env(client.WithConsistentReads(v.Context()), project)
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return err
	}
	for _, variable := range existing.Items {
		delete(values, variable.Name)
	}
	if len(values) == 0 {
		return nil
	}
	// Send these requests without the form's idempotency key. Keys are numbered in request order, and the deployment
	// request must get the same number on a retry.
	a := v.server.client(v.Request, v.api.token)
	set := func() error {
		return errOf(a.ChangeEnv(v.Context(), project, api.EnvChange{Set: values}))
	}
	if err := set(); errs.CodeOf(err) != errs.NotFound {
		return err
	}
	if _, err := a.CreateProject(v.Context(), api.ProjectCreate{Name: project}); err != nil {
		return err
	}
	return set()
}
