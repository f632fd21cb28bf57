package dashboard

import (
	"fmt"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// isInternalVariable reports whether a variable holds a sealed file or value of a Compose application, and was not set by a user.
func isInternalVariable(name string) bool { return strings.HasPrefix(name, fsm.PrivateVariable("")) }

// changeEnv sets the variables in the submitted .env text and removes the selected ones.
func changeEnv(v *request) (string, error) {
	in := api.EnvChange{File: v.PostForm.Get("file"), Unset: v.PostForm["unset"]}
	if in.File == "" && len(in.Unset) == 0 {
		return "", errs.New(errs.Invalid, "no variables were entered").WithHint("enter NAME=value, or select a variable to remove")
	}
	now, err := v.api.ChangeEnv(v.Context(), v.project(), in)
	if err != nil {
		return "", err
	}
	if len(now.Warnings) == 0 {
		return projectURL(v), nil
	}
	return "", v.redisplay(func(p *projectPage) { p.Env.Warnings = now.Warnings })
}

// RevealsVariables reports whether the cluster lets operators read variables.
func (f *layout) RevealsVariables() bool { return f.settings.RevealVariables }

func revealVariable(v *request) (secret, error) {
	found, err := v.api.RevealVariable(v.Context(), v.project(), v.PostForm.Get("name"))
	back := fmt.Sprintf("%s?at=%d#env", projectURL(v), v.now.Unix()) // a browser would not load the same URL again
	return secret{What: found.Name, Value: found.Value, Stored: true, Advice: "The audit log records that you revealed it.", Back: back}, err
}

// redisplay responds with the project page. It first calls change, which adds the values that are shown only once.
func (v *request) redisplay(change func(*projectPage)) error {
	if _, err := v.loadLayout(); err != nil {
		return err
	}
	p, err := readProject(v)
	if err != nil {
		return err
	}
	change(p)
	shown := v.showProject(p)
	v.result = &shown
	return nil
}
