package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"path"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/source"
)

// The form's parts that have files.
const (
	partArchive = "archive"
	partFile    = "file" // of a folder, any number
)

// maxNames is how many bytes the paths of a folder's files have at most; other fields share maxAct.
const maxNames = 16 << 20

// named is a file of a folder, as a script tells of it: browsers change some names on their way, and say no times.
type named struct {
	Path    string `json:"path"`
	Changed int64  `json:"changed"` // Unix time in milliseconds
}

// startDeploy does what the plan has said. What is uploaded goes on to the API as it comes.
func startDeploy(v *visit) (string, error) {
	if err := v.ask.get("/api/me", nil, nil); err != nil { // before anything is read of what a stranger sends
		return "", err
	}
	kind, args, _ := mime.ParseMediaType(v.Header.Get("Content-Type")) // what cannot be read is no form
	if kind != "multipart/form-data" {
		return "", errs.New(errs.UnsupportedType, "the form has the Content-Type %q", errs.Clip(kind)).WithHint("send it as multipart/form-data")
	}
	parts := multipart.NewReader(v.Body, args["boundary"])
	fields, files, first, err := readFields(parts)
	if err != nil {
		return "", err
	}
	v.ask.once = fields.Get("once")
	form := deployFormOf(fields)
	in, err := form.request()
	if err != nil {
		return "", err
	}
	var made fsm.Deployment
	to := "/api/projects/" + url.PathEscape(form.Project) + "/deployments"
	if form.From != fromFolder {
		err = v.ask.send(http.MethodPost, to, nil, in, &made)
	} else {
		err = v.passOn(to, in, &folderParts{parts: parts, next: first, names: files, folder: form.Name}, &made)
	}
	if err != nil {
		return "", err
	}
	return "/deployments/" + url.PathEscape(made.ID), nil
}

// readFields reads the form up to its first file, which it gives; nil when there is none.
func readFields(parts *multipart.Reader) (fields url.Values, files []named, first *multipart.Part, err error) {
	fields, left := url.Values{}, int64(maxAct)
	for {
		p, err := nextFile(parts)
		if err != nil || p == nil || fileName(p) != "" {
			return fields, files, p, err
		}
		most := &left
		if p.FormName() == "files" {
			most = new(int64(maxNames))
		}
		text, err := io.ReadAll(io.LimitReader(p, *most+1))
		if err != nil {
			return nil, nil, nil, brokenForm(err)
		}
		if *most -= int64(len(text)); *most < 0 {
			return nil, nil, nil, errs.New(errs.TooLarge, "the form's field %s is too long", errs.Clip(p.FormName())).WithHint("deploy it with kontiki deploy")
		}
		if p.FormName() != "files" {
			fields.Add(p.FormName(), string(text))
		} else if err := json.Unmarshal(text, &files); err != nil {
			return nil, nil, nil, errs.New(errs.Invalid, "the names of the folder's files cannot be read: %w", err)
		}
	}
}

// nextFile gives the form's next part, nil after the last. Fields for files that nobody has chosen are passed over.
func nextFile(parts *multipart.Reader) (*multipart.Part, error) {
	for {
		p, err := parts.NextRawPart()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil {
			return nil, brokenForm(err)
		}
		if n := p.FormName(); n != partArchive && n != partFile || fileName(p) != "" {
			return p, nil
		}
	}
}

func brokenForm(err error) error {
	return errs.New(errs.Invalid, "the upload broke off: %w", err).WithHint("send it again")
}

// fileName gives the name that a browser has sent with a file; that of a folder's has its path.
func fileName(p *multipart.Part) string {
	_, args, err := mime.ParseMediaType(p.Header.Get("Content-Disposition"))
	if err != nil {
		return ""
	}
	return strings.NewReplacer("%22", `"`, "%0D", "\r", "%0A", "\n").Replace(args["filename"])
}

// errNotTaken ends the reading of a form whose files the API no longer takes.
var errNotTaken = errors.New("the API takes no more of it")

// passOn hands the form's files to the API as one archive.
func (v *visit) passOn(to string, in api.Deploy, files *folderParts, made *fsm.Deployment) error {
	if files.next == nil {
		return errs.New(errs.Invalid, "no folder and no archive is chosen").WithField(partArchive).WithHint("choose one")
	}
	from, pipe := io.Pipe()
	body, packed := multipart.NewWriter(pipe), make(chan error, 1)
	go func() {
		err := writeUpload(body, in, files)
		_ = pipe.CloseWithError(err) // never fails
		packed <- err
	}()
	err := v.ask.stream(http.MethodPost, to, nil, body.FormDataContentType(), from, made)
	_ = from.CloseWithError(errNotTaken) // never fails
	if problem := <-packed; problem != nil && !errors.Is(problem, errNotTaken) {
		return problem // the API saw a body that broke off
	}
	return err
}

// writeUpload writes the two parts that the API takes.
func writeUpload(body *multipart.Writer, in api.Deploy, files *folderParts) error {
	doc, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("ask the API: %w", err)
	}
	part := func(name, kind string) (io.Writer, error) {
		return body.CreatePart(textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf("form-data; name=%q", name)}, "Content-Type": {kind}})
	}
	to, err := part("deployment", api.ContentTypeJSON)
	if err == nil {
		_, err = to.Write(doc)
	}
	if err == nil {
		to, err = part(partArchive, "application/octet-stream")
	}
	if err == nil {
		err = files.writeTo(to)
	}
	if err != nil {
		return err
	}
	return body.Close()
}

// folderParts are the files of a form: an archive, or those of a folder.
type folderParts struct {
	parts  *multipart.Reader
	next   *multipart.Part
	names  []named // in their order, when a script has sent them
	folder string
}

func (f *folderParts) writeTo(w io.Writer) error {
	if f.next.FormName() == partArchive {
		_, err := io.Copy(w, f.next)
		return err
	}
	packer := source.NewPacker(w, f.folder)
	for i := 0; f.next != nil; i++ {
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

// name gives path and time of the present file, which is the i-th; "" for one that is not deployed. Without a script the path begins with the
// folder's own name.
func (f *folderParts) name(i int) (string, time.Time, error) {
	if f.names != nil {
		if i >= len(f.names) {
			return "", time.Time{}, errs.New(errs.Invalid, "the form has more files than names")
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
