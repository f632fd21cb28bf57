package dashboard

import (
	"encoding/json"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"path"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// Names of the form parts that contain files.
const (
	partArchive = "archive"
	partFile    = "file" // one part per file of a folder
)

// maxNames is the maximum total size of a folder's file paths in bytes. The other fields share maxActionSize.
const maxNames = 16 << 20

// uploadedFile describes a file in an uploaded folder. The page's script sends this description because browsers alter
// some file names and omit modification times.
type uploadedFile struct {
	Path    string `json:"path"`
	Changed int64  `json:"changed"` // Unix time in milliseconds
}

// startDeploy creates the deployment, streaming any upload to the API.
func startDeploy(v *request) (string, error) {
	if _, err := v.api.Me(v.Context()); err != nil { // authenticate before reading the body
		return "", err
	}
	kind, args, _ := mime.ParseMediaType(v.Header.Get("Content-Type")) // an invalid type is rejected below
	if kind != "multipart/form-data" {
		return "", errs.New(errs.UnsupportedType, "unsupported Content-Type %q", errs.Clip(kind)).WithHint("send the form as multipart/form-data")
	}
	parts := multipart.NewReader(v.Body, args["boundary"])
	fields, files, first, err := readFields(parts)
	if err != nil {
		return "", err
	}
	v.api.idempotencyKey = fields.Get("once")
	form := deployFormOf(fields)
	in, err := form.request()
	if err != nil {
		return "", err
	}
	var made fsm.Deployment
	if form.From == fromFolder && first == nil {
		return "", errs.New(errs.Invalid, "no folder or archive is selected").WithField(partArchive).WithHint("select a folder or an archive")
	}
	if err := v.checkBase(form); err != nil {
		return "", err
	}
	if err := v.checkReplaced(form.Project, fields); err != nil {
		return "", err
	}
	if err := v.checkQueued(form.Project, form.Inherit, fields.Get("number")); err != nil {
		return "", err
	}
	if err := v.saveVariables(form.Project, &in, fields); err != nil {
		return "", err
	}
	switch form.From {
	case fromFolder:
		made, err = v.forwardUpload(form.Project, in, (&folderParts{parts: parts, next: first, names: files, folder: form.Name}).writeTo)
	case fromCompose:
		made, err = v.forwardUpload(form.Project, in, packPasted(form.Content))
	default:
		made, err = v.api.DeploySource(v.Context(), form.Project, in)
	}
	if err != nil {
		return "", err
	}
	return "/deployments/" + url.PathEscape(made.ID), nil
}

// readFields reads the form's fields up to the first file. first is nil if there is no file.
func readFields(parts *multipart.Reader) (fields url.Values, files []uploadedFile, first *multipart.Part, err error) {
	fields, left := url.Values{}, int64(maxActionSize)
	for {
		p, err := nextFile(parts)
		if err != nil || p == nil || fileName(p) != "" {
			return fields, files, p, err
		}
		limit := &left
		if p.FormName() == "files" {
			limit = new(int64(maxNames))
		}
		text, err := io.ReadAll(io.LimitReader(p, *limit+1))
		if err != nil {
			return nil, nil, nil, formError(err)
		}
		if *limit -= int64(len(text)); *limit < 0 {
			return nil, nil, nil, errs.New(errs.TooLarge, "form field %s is too long", errs.Clip(p.FormName())).WithHint("deploy the source with kontiki deploy")
		}
		if p.FormName() != "files" {
			fields.Add(p.FormName(), string(text))
		} else if err := json.Unmarshal(text, &files); err != nil {
			return nil, nil, nil, errs.New(errs.Invalid, "cannot parse the folder's file names: %w", err)
		}
	}
}

// nextFile returns the form's next part, or nil at the end. It skips empty file inputs.
func nextFile(parts *multipart.Reader) (*multipart.Part, error) {
	for {
		p, err := parts.NextRawPart()
		if err == io.EOF { // a wrapped EOF means that the form lacks its last boundary
			return nil, nil
		}
		if err != nil {
			return nil, formError(err)
		}
		if n := p.FormName(); n != partArchive && n != partFile || fileName(p) != "" {
			return p, nil
		}
	}
}

func formError(err error) error {
	return errs.New(errs.Invalid, "the upload was interrupted: %w", err).WithHint("retry the upload")
}

// fileName returns the file name sent by the browser. For a file in a folder, it includes the path.
func fileName(p *multipart.Part) string {
	_, args, err := mime.ParseMediaType(p.Header.Get("Content-Disposition"))
	if err != nil {
		return ""
	}
	return strings.NewReplacer("%22", `"`, "%0D", "\r", "%0A", "\n").Replace(args["filename"])
}

// errUploadRejected signals that the API has stopped reading the upload, so the rest of the form need not be read.
var errUploadRejected = errors.New("the API stopped reading the upload")

// forwardUpload streams the archive that pack writes to the API.
func (v *request) forwardUpload(project string, in api.Deploy, pack func(io.Writer) error) (fsm.Deployment, error) {
	from, pipe := io.Pipe()
	packed := make(chan error, 1)
	go func() {
		err := pack(pipe)
		_ = pipe.CloseWithError(err) // never fails
		packed <- err
	}()
	created, err := v.api.DeployStream(v.Context(), project, in, from)
	_ = from.CloseWithError(errUploadRejected) // never fails
	if problem := <-packed; problem != nil && !errors.Is(problem, errUploadRejected) {
		return created, problem // report the read error: the API saw only a truncated body
	}
	return created, err
}

// folderParts reads the files of a form: an archive, or the files of a folder.
type folderParts struct {
	parts  *multipart.Reader
	next   *multipart.Part
	names  []uploadedFile // in upload order, if the script sent them
	folder string
}

func (f *folderParts) writeTo(w io.Writer) error {
	if f.next.FormName() == partArchive {
		_, err := io.Copy(w, f.next)
		return err
	}
	packer := source.NewPacker(w, f.folder)
	for i := 0; f.next != nil || i < len(f.names); i++ {
		if f.next == nil {
			return formError(io.ErrUnexpectedEOF)
		}
		name, changed, err := f.name(i)
		if err == nil && name != "" {
			err = packer.Add(name, changed, f.next)
		}
		if err == nil {
			f.next, err = nextFile(f.parts)
		}
		if err != nil {
			return err
		}
	}
	return packer.Close()
}

// name returns the path and modification time of the current (i-th) file, or "" if it is not deployed. Without
// JavaScript, the browser prefixes the path with the folder's name.
func (f *folderParts) name(i int) (string, time.Time, error) {
	if f.names != nil {
		if i >= len(f.names) {
			return "", time.Time{}, errs.New(errs.Invalid, "invalid upload: it contains more files than its file list")
		}
		return f.names[i].Path, time.UnixMilli(f.names[i].Changed), nil
	}
	name := fileName(f.next)
	if _, below, in := strings.Cut(name, "/"); in {
		name = below
	}
	if strings.HasPrefix(name, ".git/") || strings.Contains(path.Dir(name)+"/", "/.git/") {
		name = ""
	}
	return name, time.Time{}, nil
}
