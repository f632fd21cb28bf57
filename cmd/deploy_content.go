package cmd

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/ingress/rules"
	"kontiki/internal/source"
	"kontiki/node"
)

// content is the source of a deployment: a folder, an archive, a repository or an image.
type content struct {
	path     string
	archive  bool  // path is an existing archive
	files    int   // 0 for an archive, whose files the cluster counts
	bytes    int64 // before packing; an archive's own size
	git      *fsm.Git
	image    *fsm.Image
	kind     fsm.ArtifactKind // "" when only the builder can tell
	secret   []string         // env files, which are not uploaded
	output   string           // the directory that is published, "" for all of the folder
	left     []string         // the env files that were excluded from the folder
	lacking  []string         // files in the folder that are Git LFS pointers
	warnings []string         // likely mistakes in the folder
	build    string           // path of the Dockerfile in a folder that an image is built from, "" for none
}

func (c content) folder() bool { return c.path != "" && !c.archive }

func (c content) source() fsm.SourceType {
	switch {
	case c.git != nil:
		return fsm.SourceGit
	case c.image != nil:
		return fsm.SourceImage
	}
	return fsm.SourceUpload
}

// asTyped returns the source as command-line arguments.
func (c content) asTyped() string {
	switch {
	case c.git != nil:
		return "--git " + c.git.URL
	case c.image != nil:
		return "--image " + c.image.Reference
	}
	return c.path
}

// settle sets the artifact kind if the build settings determine it.
func (c *content) settle(spec api.Spec) {
	if c.folder() && spec.Build != nil {
		switch {
		case spec.Build.Output != "":
			c.kind = fsm.ArtifactStatic
		case spec.Build.Dockerfile != "":
			c.kind = fsm.ArtifactImage
		}
	}
}

// contentOf returns the source that the argument or the flags specify.
func contentOf(args []string, git *fsm.Git, image *fsm.Image) (content, error) {
	named := len(args)
	for _, name := range []string{git.URL, image.Reference} {
		if name != "" {
			named++
		}
	}
	switch {
	case named != 1:
		return content{}, usage("kontiki deploy ./site --project <name>", "%d sources specified: specify exactly one folder, archive, --git or --image", named)
	case git.URL == "" && (git.Ref != "" || git.Submodules || git.LFS):
		return content{}, usage("specify the repository with --git", "--ref, --submodules and --lfs are for --git")
	case image.Reference == "" && image.Pull != "":
		return content{}, usage("specify the image with --image", "--pull is for --image")
	case git.URL != "":
		// The cluster applies its own rules. Reject here what no cluster accepts, such as a password in the URL, before
		// the plan prints it.
		if err := source.CheckGit(git.URL, git.Ref, source.GitRules{Local: true, Private: true}); err != nil {
			return content{}, configError(err)
		}
		return content{git: git}, nil
	case image.Reference != "":
		image.Credential = git.Credential
		return content{image: image, kind: fsm.ArtifactImage}, nil
	case git.Credential != "":
		return content{}, usage("remove the flag", "--credential is for --git and --image")
	}
	return describe(args[0])
}

// describe returns the content for a folder or an archive.
func describe(path string) (content, error) {
	info, err := os.Stat(path)
	if err != nil {
		return content{}, usage("specify a folder or an archive", "read the source: %w", err)
	}
	if !info.IsDir() {
		return content{path: path, archive: true, bytes: info.Size()}, nil
	}
	return content{path: path}, nil
}

// look rejects a folder or an archive that no node would accept.
func (c *content) look(ctx context.Context, in api.Deploy) error {
	if c.folder() {
		return c.list(in.Spec.Build)
	}
	if !c.archive {
		return nil
	}
	f, err := os.Open(c.path)
	if err != nil {
		return usage("check the file's permissions", "open the archive: %w", err)
	}
	defer f.Close()
	if _, err := source.Detect(f, ""); err != nil {
		return err
	}
	if err := node.CheckArchive(ctx, f, in); err != nil {
		return &exitError{code: ExitDeployment, err: err} // scripts get the same exit code as for a failed deployment
	}
	return nil
}

// list scans the folder and records its files, size, kind and warnings.
func (c *content) list(build *fsm.Build) error {
	if build == nil {
		build = &fsm.Build{}
	}
	if build.Output == "" {
		c.build = source.FindDockerfile(c.path, build.Dockerfile)
	}
	c.output = build.Output
	list := func() ([]source.File, []string, error) { return source.List(c.path, c.output, c.secret...) }
	if c.build != "" {
		if err := c.checkDockerfile(); err != nil {
			return err
		}
		c.kind = fsm.ArtifactImage
		list = func() ([]source.File, []string, error) { return source.ListContext(c.path, c.build, c.secret...) }
	}
	files, left, err := list()
	if err != nil {
		return configError(err)
	}
	if len(files) == 0 {
		return usage("specify a folder that contains index.html or a Dockerfile", "there is nothing to deploy in %s", c.path)
	}
	c.files, c.left, c.lacking = len(files), left, source.Pointers(c.path, files)
	if c.build == "" {
		c.warnings = append(source.SurveyFolder(c.path, files).Warnings(build.Dockerfile, build.Output), c.unreadRules(files)...)
	}
	for _, f := range files {
		c.bytes += f.Size
		if (f.Path == "index.html" || f.Path == "index.htm") && c.kind == "" {
			c.kind = fsm.ArtifactStatic
		}
	}
	return nil
}

// unreadRules returns warnings for the lines in a site's _redirects and _headers that have no effect.
func (c *content) unreadRules(files []source.File) []string {
	var texts [2]string
	for i, name := range []string{rules.RedirectsFile, rules.HeadersFile} {
		name = path.Join(c.output, name)
		if !slices.ContainsFunc(files, func(f source.File) bool { return f.Path == name }) {
			continue
		}
		text, err := readSmall(filepath.Join(c.path, filepath.FromSlash(name)))
		if err != nil {
			return []string{fmt.Sprintf("%s is not checked: %v", name, err)}
		}
		texts[i] = string(text)
	}
	_, notes := rules.ReadSite(texts[0], texts[1])
	return notes
}

// checkDockerfile rejects an invalid Dockerfile before the upload.
func (c *content) checkDockerfile() error {
	text, err := os.ReadFile(filepath.Join(c.path, filepath.FromSlash(c.build)))
	if err != nil {
		return usage("check the file's permissions", "read the Dockerfile: %w", err)
	}
	if err := engine.CheckDockerfile(c.build, text); err != nil {
		return configError(err)
	}
	return nil
}

// open returns the archive to upload, and a function that releases it.
func (c content) open(ctx context.Context) (archive *os.File, done func(), err error) {
	if c.archive {
		f, err := os.Open(c.path)
		if err != nil {
			return nil, nil, fmt.Errorf("open archive: %w", err)
		}
		return f, func() { _ = f.Close() }, nil // opened read-only
	}
	f, err := os.CreateTemp("", "kontiki-upload-*.tar.gz")
	if err != nil {
		return nil, nil, fmt.Errorf("create temporary archive: %w", err)
	}
	done = func() { _, _ = f.Close(), os.Remove(f.Name()) } // best-effort cleanup
	if c.build != "" {
		_, err = source.PackContext(ctx, c.path, c.build, f, c.secret...)
	} else {
		_, err = source.Pack(ctx, c.path, c.output, f, c.secret...)
	}
	if err != nil {
		done()
		return nil, nil, err
	}
	return f, done, nil
}
