package dashboard

import (
	"io"
	"net/url"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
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
	v.result = new(pasteView(v.project(), file.Content))
	return "", nil
}

// pasteForm is the same page without the file, which only a POST request reveals.
func pasteForm(v *request) (view, error) { return pasteView(v.project(), ""), nil }

func pasteView(project, content string) view {
	return view{name: "deploy", title: "Deploy " + project, data: deployPage{Form: deployForm{Project: project, From: fromCompose, Inherit: api.InheritLive, Content: content}}}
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
