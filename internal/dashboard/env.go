package dashboard

import (
	"net/http"

	"kontiki/api"
	"kontiki/errs"
)

// changeEnv sets what is in a text, by the rules for files of variables, and removes what was ticked.
func changeEnv(v *visit) (string, error) {
	in := api.EnvChange{File: v.PostForm.Get("file"), Unset: v.PostForm["unset"]}
	if in.File == "" && len(in.Unset) == 0 {
		return "", errs.New(errs.Invalid, "no variable is named").WithHint("write NAME=value, or tick one to remove it")
	}
	var now api.EnvNames
	if err := v.ask.send(http.MethodPatch, projectPath(v)+"/env", nil, in, &now); err != nil {
		return "", err
	}
	if len(now.Warnings) == 0 {
		return pageOf(v), nil
	}
	return "", v.showAgain(func(p *projectPage) { p.Env.Warnings = now.Warnings })
}

// showAgain answers an action with the project's page, to which change adds what is shown only once.
func (v *visit) showAgain(change func(*projectPage)) error {
	if _, err := v.frame(); err != nil {
		return err
	}
	p, err := readProject(v)
	if err != nil {
		return err
	}
	change(p)
	shown := v.showProject(p)
	v.shows = &shown
	return nil
}
