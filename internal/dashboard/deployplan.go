package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/config"
	"kontiki/internal/config/compose"
	"kontiki/internal/detect"
	"kontiki/internal/plantext"
	"kontiki/internal/source"
)

// maxListing is the maximum size of a folder listing in bytes. A listing includes ignored files.
const maxListing = 32 << 20

// deployPlan is the plan for a form, based on the API's plan and the folder's files.
type deployPlan struct {
	Lines    []plantext.Line
	Number   uint64
	Replaces uint64 // see replacedNumber
	// Send lists the files to upload as index ranges into the listing, such as "0-3,7". It is "" without a listing.
	Send string
	// Missing lists the variables of a compose file that the form asks for.
	Missing []compose.MissingVariable
}

// listing is the description of the selected folder that the page's script sends.
type listing struct {
	Files []listedFile      `json:"files"`
	Texts map[string]string `json:"texts"` // contents of the files that control the deployment
	Size  int64             `json:"size"`  // size of an archive, for which Files is empty
}

type listedFile struct {
	Path string `json:"path"`
	Size int64  `json:"size"`
}

// listing returns the form's values and the folder listing, if there is one.
func (v *request) listing() (url.Values, *listing, error) {
	v.Body = http.MaxBytesReader(nil, v.Body, maxListing)
	if err := v.ParseForm(); err != nil {
		return nil, nil, errs.New(errs.TooLarge, "the folder has too many files to list: %w", err).WithHint("choose a smaller folder, or deploy it with kontiki deploy")
	}
	text := v.Form.Get("listing")
	if text == "" {
		return v.Form, nil, nil
	}
	var l listing
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		return nil, nil, errs.New(errs.Invalid, "cannot parse the folder's file list: %w", err)
	}
	return v.Form, &l, nil
}

// uploadInfo is what is known about a folder or archive before it is uploaded.
type uploadInfo struct {
	content plantext.Content
	file    config.Project
	listed  bool             // the folder's files are known
	hasFile bool             // the files include a project file
	kind    fsm.ArtifactKind // "" if only the build node can determine it
	send    string
	missing []compose.MissingVariable
}

// planDeploy shows the plan for the form without deploying.
func planDeploy(v *request) (view, error) {
	values, list, err := v.listing()
	if err != nil {
		return view{}, err
	}
	p := deployPage{Form: deployFormOf(values)}
	var l uploadInfo
	if p.Form.From == fromCompose {
		if err := checkPasted(p.Form.Content); err != nil {
			return view{}, err
		}
		list = pastedListing(p.Form.Content)
	}
	if p.Form.From == fromFolder || p.Form.From == fromCompose {
		if l, err = v.inspect(&p.Form, list); err != nil {
			return view{}, err
		}
	}
	in, err := p.Form.request()
	if err != nil {
		return view{}, err
	}
	l.content.Git, l.content.Image = in.Git, in.Image
	var plan api.Plan
	request := api.PlanRequest{Deploy: in, Kind: l.kind, Services: l.content.Names, VolumeUses: l.content.VolumeUses}
	if request.Complete = l.listed && !l.hasFile; l.hasFile {
		request.File = &l.file.Spec
	}
	if plan, err = v.api.PlanDeployWithValues(v.Context(), p.Form.Project, request); err != nil {
		return view{}, err
	}
	p.Plan = &deployPlan{Lines: plantext.Deployment(plan, l.content), Number: plan.Number, Replaces: replacedNumber(plan), Send: l.send, Missing: l.missing}
	return view{name: "deploy", title: "Deploy " + p.Form.Project, data: p}, nil
}

// replacedNumber returns the number of the live deployment that a plan was compared with, or 0.
func replacedNumber(plan api.Plan) uint64 {
	return cmp.Or(plan.Replaces, &api.PlanDeployment{}).Number
}

// checkReplaced returns an error if a deployment has gone live since the form's plan was made. That plan does not show the removal of what
// the deployment has added, such as access rules.
func (v *request) checkReplaced(project string, form url.Values) error {
	if !form.Has("replaces") { // a preview replaces nothing
		return nil
	}
	live, err := v.api.Deployments(client.WithConsistentReads(v.Context()), client.Filter{Project: project, Status: fsm.StatusActive})
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return err
	}
	if len(live.Items) > 0 && strconv.FormatUint(live.Items[0].Number, 10) != form.Get("replaces") {
		return errs.New(errs.Conflict, "deployment #%d has gone live since this plan was made", live.Items[0].Number).WithHint("if that is not your deployment, review a new plan")
	}
	return nil
}

// checkQueued returns an error if a deployment was queued since the plan of the given deployment number was made, and has access rules
// that would not be inherited. Those from a project file never are.
func (v *request) checkQueued(project, inherit, number string) error {
	planned, err := strconv.ParseUint(number, 10, 64)
	if err != nil { // a preview's form has no number
		return nil
	}
	recent, err := v.api.Deployments(client.WithConsistentReads(v.Context()), client.Filter{Project: project})
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return err
	}
	for _, d := range recent.Items {
		fromFile := slices.ContainsFunc(d.SetBy.Keys(fsm.SetByFile), func(key string) bool { return strings.HasPrefix(key, "access.") })
		inherited := inherit == api.InheritLive && !fromFile || inherit != "" && d.Inherits == inherit
		if d.Number >= planned && !d.Preview && !d.Status.Terminal() && d.Spec.Edge.Access.Restricted() && !inherited {
			return errs.New(errs.Conflict, "deployment #%d has been queued since this plan was made, and has access rules", d.Number).WithHint("if that is not your deployment, review a new plan")
		}
	}
	return nil
}

// inspect examines a folder or archive: it selects the files to deploy, and reads the project file and the compose files. It sets
// the form's project if only the project file names one.
func (v *request) inspect(f *deployForm, list *listing) (l uploadInfo, err error) {
	switch {
	case list == nil:
		l.content.Upload = "the selected folder or archive"
		return l, nil
	case len(list.Files) == 0 && list.Size > 0:
		l.content.Upload = fmt.Sprintf("%s, %s", f.Name, bytesize.Format(list.Size))
		return l, nil
	}
	folder := list.folder(cmp.Or(f.Name, "the folder"))
	if l.file, err = projectFile(folder, f.Environment); err != nil {
		return l, err
	}
	f.Project = cmp.Or(f.Project, l.file.Name)
	current, err := v.currentSettings(*f)
	if err != nil {
		return l, err
	}
	if f.From == fromCompose { // deploy the pasted file, not the compose files that the project would inherit
		if f.ComposeFiles = ""; current.project != nil && (!current.hasServices || len(current.compose.Files) > 0) {
			f.ComposeFiles = pastedFile
		}
	}
	spec := fsm.DefaultSpec()
	spec.Compose = current.compose
	spec = api.Spec{Compose: f.composeOptions()}.Over(l.file.Spec.Over(spec))
	chosen, kind, err := chooseFiles(folder, spec, current.hasServices)
	if err != nil {
		return l, err
	}
	text, name := folder.ProjectFile()
	if isProject := func(f source.File) bool { return f.Path == name }; slices.ContainsFunc(folder.Files, isProject) && !slices.ContainsFunc(chosen.Files, isProject) {
		return l, errs.New(errs.Invalid, "an ignore file excludes %s, so its settings would not apply", name).
			WithHint("stop ignoring the file, or run kontiki deploy in the folder")
	}
	chosen.Files = slices.DeleteFunc(chosen.Files, func(f source.File) bool {
		isEnvFile := slices.ContainsFunc(l.file.EnvFiles, func(secret string) bool { return path.Clean(secret) == f.Path })
		return isEnvFile && (kind != source.KindCompose || !composeMayRead(folder, f.Path))
	})
	if kind == source.KindCompose {
		app, _ := compose.Load(folder.Tree(chosen), composeOptions(f.Project, spec, l.file.Spec.Env, current)) // describeCompose reports errors
		folder.OmitGitIgnored(&chosen, app.Inputs.Data, slices.Concat(app.Inputs.Files, app.Inputs.Secret))
	}
	bytes := int64(0)
	for _, one := range chosen.Files {
		bytes += one.Size
	}
	l.content.Upload, l.content.Warnings = fmt.Sprintf("%s, %s", count(len(chosen.Files), "file", "files"), bytesize.Format(bytes)), chosen.Warnings
	l.listed, l.hasFile, l.send = true, text != nil, indexRanges(folder.Files, chosen.Files)
	l.kind = map[source.Kind]fsm.ArtifactKind{source.KindSite: fsm.ArtifactStatic, source.KindImage: fsm.ArtifactImage, source.KindCompose: fsm.ArtifactImage}[kind]
	if kind == source.KindSite && detect.Defaults(spec) && current.live.Kind != fsm.ShapeBuilt {
		// The browser sends the content of few files, so the build node may find more.
		doubt, err := detect.SiteDoubt(folder.ChosenFiles(chosen))
		if err != nil {
			return l, err
		}
		_, warnings, err := doubt.Resolve(current.live.Kind)
		l.content.Warnings = append(l.content.Warnings, warnings...)
		return l, err
	}
	if kind == kindDetected {
		l.content.Notes = []string{"the language and framework are detected and a Dockerfile is generated during the build"}
	}
	if kind == source.KindCompose {
		l.missing, err = describeCompose(&l.content, folder.Tree(chosen), f.Project, spec, l.file.Spec.Env, current)
	}
	return l, err
}

// composeMayRead reports whether a compose file in the folder may read an env file, which the builder then encrypts.
func composeMayRead(folder source.Listing, file string) bool {
	_, project := folder.ProjectFile()
	for name, text := range folder.Texts {
		if name != project && (path.Ext(name) == ".yaml" || path.Ext(name) == ".yml") && strings.Contains(string(text), path.Base(file)) {
			return true
		}
	}
	return path.Base(file) == ".env"
}

func (l *listing) folder(name string) source.Listing {
	folder := source.Listing{Name: name, Texts: map[string][]byte{}}
	for name, text := range l.Texts {
		folder.Texts[name] = []byte(text)
	}
	for _, one := range l.Files {
		folder.Files = append(folder.Files, source.File{Path: one.Path, Size: min(max(one.Size, 0), 1<<40)})
	}
	return folder
}

// kindDetected is the kind of a folder whose stack the build node detects. It may become a site or an image.
const kindDetected source.Kind = "detected"

// chooseFiles selects the files to upload, and predicts how the build node will deploy them. The kind is "" if it cannot tell.
func chooseFiles(folder source.Listing, spec fsm.Spec, hasServices bool) (source.Chosen, source.Kind, error) {
	in := func(files []source.File) func(string) bool {
		return func(name string) bool {
			return slices.ContainsFunc(files, func(f source.File) bool { return f.Path == name })
		}
	}
	if spec.Compose.IsSet() || hasServices && spec.Build.Dockerfile+spec.Build.Output == "" && source.FindCompose(in(folder.Files)) != nil {
		chosen, err := folder.ChooseCompose()
		return chosen, source.KindCompose, err
	}
	if has := in(folder.Files); detect.Recognizes(has) && detect.Applies(spec, has, source.FindCompose(has) != nil, folder.Unbuilt()) {
		chosen, err := folder.ChooseCompose()
		folder.OmitGitIgnored(&chosen, []string{"."}, nil)
		return chosen, kindDetected, err
	}
	if spec.Build.Context != "" { // the build node applies the context's own .dockerignore
		chosen, err := folder.ChooseCompose()
		return chosen, source.KindImage, err
	}
	chosen, err := folder.Choose(spec.Build.Dockerfile, spec.Build.Output)
	switch has := in(chosen.Files); {
	case spec.Build.Output == "" && chosen.Dockerfile != "":
		return chosen, source.KindImage, err
	case spec.Build.Output != "" || has("index.html") || has("index.htm"):
		return chosen, source.KindSite, err
	case source.FindCompose(has) != nil:
		return chosen, source.KindCompose, err
	}
	return chosen, "", err
}

// projectFile reads the folder's project file as the build node will: without environment variables or access to other
// files.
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
	return p, errs.New(errs.Invalid, "cannot deploy the uploaded folder, because %s specifies %s as the source", name, instead).WithHint("select that source in this form, or run kontiki deploy in the folder")
}

// indexRanges returns the index ranges of the chosen files in all.
func indexRanges(all, chosen []source.File) string {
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
