package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/internal/plantext"
	"kontiki/internal/source"
)

// maxListing is how many bytes the list of a folder has at most: it also names what is not deployed.
const maxListing = 32 << 20

// deployPlan is what the form will do, as the API and the folder's own files say it.
type deployPlan struct {
	Lines  []plantext.Line
	Number uint64
	// Send says which files of the list are deployed, as ranges of their places in it: "0-3,7"; "" without a list.
	Send string
}

// listing is what a script tells of the folder that was chosen.
type listing struct {
	Files []listedFile      `json:"files"`
	Texts map[string]string `json:"texts"` // of the files that say what is deployed
	Size  int64             `json:"size"`  // of an archive, which has no files here
}

type listedFile struct {
	Path string `json:"path"`
	Size int64  `json:"size"`
}

// listing gives what is to be looked at before the plan: the form alone, or with the folder's list.
func (v *visit) listing() (url.Values, *listing, error) {
	v.Body = http.MaxBytesReader(nil, v.Body, maxListing)
	if err := v.ParseForm(); err != nil {
		return nil, nil, errs.New(errs.TooLarge, "the folder has too many files to be listed: %w", err).WithHint("choose a folder with less in it, or deploy it with kontiki deploy")
	}
	text := v.Form.Get("listing")
	if text == "" {
		return v.Form, nil, nil
	}
	var l listing
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		return nil, nil, errs.New(errs.Invalid, "the list of the folder's files cannot be read: %w", err)
	}
	return v.Form, &l, nil
}

// looked is what is known of a folder or an archive before it is sent.
type looked struct {
	content plantext.Content
	file    config.Project
	listed  bool             // the folder's files are known
	hasFile bool             // one of them is a project file
	kind    fsm.ArtifactKind // "" when only the builder can tell
	send    string
}

// planDeploy shows what the form will do, before it is done.
func planDeploy(v *visit) (view, error) {
	values, list, err := v.listing()
	if err != nil {
		return view{}, err
	}
	p := deployPage{Form: deployFormOf(values)}
	var l looked
	if p.Form.From == fromFolder {
		if l, err = p.Form.look(list); err != nil {
			return view{}, err
		}
		p.Form.Project = cmp.Or(p.Form.Project, l.file.Name)
	}
	in, err := p.Form.request()
	if err != nil {
		return view{}, err
	}
	l.content.Git, l.content.Image = in.Git, in.Image
	var plan api.Plan
	request := api.PlanRequest{Deploy: in, Kind: l.kind}
	if request.Complete = l.listed && !l.hasFile; l.hasFile {
		request.File = &l.file.Spec
	}
	if err := v.ask.send(http.MethodPost, "/api/projects/"+url.PathEscape(p.Form.Project)+"/plan", nil, request, &plan); err != nil {
		return view{}, err
	}
	p.Plan = &deployPlan{Lines: plantext.Deployment(plan, l.content), Number: plan.Number, Send: l.send}
	return view{name: "deploy", title: "Deploy " + p.Form.Project, data: p}, nil
}

// look reads what there is to know of a folder or an archive: which files are deployed, and what the project file says.
func (f deployForm) look(list *listing) (l looked, err error) {
	switch {
	case list == nil:
		l.content.Upload = "the folder or archive that you choose"
		return l, nil
	case len(list.Files) == 0 && list.Size > 0:
		l.content.Upload = fmt.Sprintf("%s, %s", f.Name, size(list.Size))
		return l, nil
	}
	folder := source.Listing{Name: cmp.Or(f.Name, "the folder"), Texts: map[string][]byte{}}
	for name, text := range list.Texts {
		folder.Texts[name] = []byte(text)
	}
	for _, one := range list.Files {
		folder.Files = append(folder.Files, source.File{Path: one.Path, Size: min(max(one.Size, 0), 1<<40)})
	}
	if l.file, err = projectFile(folder, f.Environment); err != nil {
		return l, err
	}
	build := fsm.Build{}
	if l.file.Spec.Build != nil {
		build = *l.file.Spec.Build
	}
	chosen, err := folder.Choose(build.Dockerfile, build.Output)
	if err != nil {
		return l, err
	}
	bytes := int64(0)
	for _, one := range chosen.Files {
		bytes += one.Size
		if one.Path == "index.html" || one.Path == "index.htm" {
			l.kind = fsm.ArtifactStatic
		}
	}
	switch {
	case build.Output != "":
		l.kind = fsm.ArtifactStatic
	case chosen.Dockerfile != "":
		l.kind = fsm.ArtifactImage
	}
	l.content.Upload, l.content.Warnings = fmt.Sprintf("%s, %s", count(len(chosen.Files), "file", "files"), size(bytes)), chosen.Warnings
	text, _ := folder.ProjectFile()
	l.listed, l.hasFile, l.send = true, text != nil, places(folder.Files, chosen.Files)
	return l, nil
}

// projectFile reads the folder's project file as the node that builds will: with nobody's environment, and no file beside it.
func projectFile(folder source.Listing, environment string) (config.Project, error) {
	text, name := folder.ProjectFile()
	if text == nil && environment == "" {
		return config.Project{}, nil
	}
	p, err := config.ReadProject(text, config.Reading{File: name, Environment: environment})
	if err != nil {
		return p, err
	}
	instead := ""
	switch {
	case p.Git != nil:
		instead = "the repository " + p.Git.URL
	case p.Image != nil:
		instead = "the image " + p.Image.Reference
	default:
		return p, nil
	}
	return p, errs.New(errs.Invalid, "%s says to deploy %s in place of the folder", name, instead).WithHint("choose that here, or run kontiki deploy in the folder")
}

// places says where the chosen files are in the list.
func places(all, chosen []source.File) string {
	taken := map[string]bool{}
	for _, f := range chosen {
		taken[f.Path] = true
	}
	var ranges []string
	for from := 0; from < len(all); from++ {
		if !taken[all[from].Path] {
			continue
		}
		to := from
		for to+1 < len(all) && taken[all[to+1].Path] {
			to++
		}
		ranges = append(ranges, fmt.Sprintf("%d-%d", from, to))
		from = to
	}
	return strings.Join(ranges, ",")
}
