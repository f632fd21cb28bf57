package dashboard

import (
	"slices"
	"time"

	"kontiki/api"
)

// trashActions registers the trash page and its forms.
func (s *server) trashActions() {
	s.pages.HandleFunc("GET /trash", s.page(trashPage))
	s.handleForm("POST /projects/{project}/trash/{entry}/restore", restoreTrashEntry)
	s.handleForm("POST /projects/{project}/trash/{entry}/purge", purgeTrashEntry)
}

func trashPage(v *request) (view, error) {
	trash, err := v.api.Trash(v.Context(), "")
	if err != nil {
		return view{}, err
	}
	slices.Reverse(trash.Items)
	return view{name: "trash", title: "Trash", data: trash, refresh: 10 * time.Second}, nil
}

func restoreTrashEntry(v *request) (string, error) {
	if err := v.checkConfirmed("restoring from the trash"); err != nil {
		return "", err
	}
	in := api.TrashRestore{IDs: []string{v.PathValue("entry")}, KeepVariables: v.PostForm.Has("keep_variables")}
	return volumesURL(v), errOf(v.api.RestoreTrash(v.Context(), v.project(), in))
}

func purgeTrashEntry(v *request) (string, error) {
	if err := v.checkConfirmed("purging a trash entry"); err != nil {
		return "", err
	}
	return "/trash", errOf(v.api.PurgeTrash(v.Context(), v.project(), v.PathValue("entry")))
}
