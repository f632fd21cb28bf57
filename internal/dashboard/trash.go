package dashboard

import (
	"slices"
	"time"

	"kontiki/api"
)

// trashList is the data of the trash page.
type trashList struct{ api.Trash }

// trashChoices lists the entries that can be restored together with another one.
type trashChoices struct {
	Items        []trashChoice
	HasVariables bool
}

type trashChoice struct {
	api.TrashEntry
	Selected bool
}

// Others returns the entries of e's project that can be restored together with it. If e was current when the project was deleted,
// those that undo the rest of that deletion are selected.
func (t trashList) Others(e api.TrashEntry) (out trashChoices) {
	for _, o := range t.Items {
		if o.Project != e.Project || o.Purging || o.Missing && o.Snapshot == nil || o.Excludes(&e.TrashEntry) {
			continue
		}
		sameDeletion := e.WasCurrent() && o.UndoesDeletion && o.CreateIndex == e.CreateIndex && (o.Name != e.Name || e.UndoesDeletion)
		out.Items = append(out.Items, trashChoice{o, sameDeletion})
		out.HasVariables = out.HasVariables || len(o.Variables) > 0
	}
	return out
}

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
	return view{name: "trash", title: "Trash", data: trashList{trash}, refresh: 10 * time.Second}, nil
}

func restoreTrashEntry(v *request) (string, error) {
	if err := v.checkConfirmed("restoring from the trash"); err != nil {
		return "", err
	}
	in := api.TrashRestore{IDs: append([]string{v.PathValue("entry")}, v.PostForm["also"]...), KeepVariables: v.PostForm.Get("variables") == "keep",
		ReplaceVariables: v.PostForm.Get("variables") == "replace"}
	return volumesURL(v), errOf(v.api.RestoreTrash(v.Context(), v.project(), in))
}

func purgeTrashEntry(v *request) (string, error) {
	if err := v.checkConfirmed("purging a trash entry"); err != nil {
		return "", err
	}
	return "/trash", errOf(v.api.PurgeTrash(v.Context(), v.project(), v.PathValue("entry")))
}
