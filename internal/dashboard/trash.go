package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
)

// trashActions registers the trash page and its forms.
func (s *server) trashActions() {
	s.pages.HandleFunc("GET /trash", s.page(trashPage))
	s.handleForm("POST /projects/{project}/trash/{entry}/restore", restoreTrashEntry)
	s.handleForm("POST /projects/{project}/trash/{entry}/purge", purgeTrashEntry)
}

func trashPage(v *request) (view, error) {
	var trash api.Trash
	if err := v.api.get("/api/trash", nil, &trash); err != nil {
		return view{}, err
	}
	slices.Reverse(trash.Items)
	return view{name: "trash", title: "Trash", data: trash, refresh: 10 * time.Second}, nil
}

func restoreTrashEntry(v *request) (string, error) {
	in := api.TrashRestore{IDs: []string{v.PathValue("entry")}, Confirm: v.PostForm.Get("confirm"), KeepVariables: v.PostForm.Has("keep_variables")}
	if err := v.api.send(http.MethodPost, projectPath(v)+"/trash/restore", nil, in, nil); err != nil {
		return "/trash", err
	}
	return volumesURL(v), nil
}

func purgeTrashEntry(v *request) (string, error) {
	if project := v.PathValue("project"); v.PostForm.Get("confirm") != project {
		return "/trash", errs.New(errs.Invalid, "purging a trash entry requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	return "/trash", v.api.send(http.MethodDelete, projectPath(v)+"/trash/"+url.PathEscape(v.PathValue("entry")), nil, nil, nil)
}
