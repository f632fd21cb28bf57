package static

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// EnsureCurrent durably points the project's current link at a release. If the release is missing, it returns NotFound
// and leaves the link unchanged.
func (s *Sites) EnsureCurrent(ctx context.Context, project, deployment string) error {
	leave, err := s.lockProject(ctx, project, deployment)
	if err != nil {
		return err
	}
	defer leave()
	for _, dir := range []string{s.project(project), s.releases(project), filepath.Join(s.releases(project), deployment)} {
		ok, err := realDir(dir)
		if err != nil {
			return err
		}
		if !ok {
			return errs.New(errs.NotFound, "release %s of project %s is not on this node", deployment, project).
				WithHint("if the problem persists, redeploy the project")
		}
	}
	return s.switchCurrent(project, deployment)
}

func (s *Sites) switchCurrent(project, deployment string) error {
	link := filepath.Join(s.project(project), currentLink)
	target := filepath.Join(releasesDir, deployment)
	if current, err := s.current(project); err == nil && current == deployment {
		return s.durable.ensure(link, target)
	}
	if err := fault.Point("static.current.before"); err != nil {
		return err
	}
	if err := prepareLink(link, target); err != nil {
		return err
	}
	if err := fault.Point("static.current.flip"); err != nil {
		return err
	}
	if err := s.renameLink(link, target); err != nil {
		return err
	}
	return fault.Point("static.current.after")
}

// LeaveCurrent durably removes the project's current link if it points to the release, so that this node stops serving
// the project's host. A link to another release is kept, and a missing link is not an error.
func (s *Sites) LeaveCurrent(ctx context.Context, project, deployment string) error {
	leave, err := s.lockProject(ctx, project, deployment)
	if err != nil {
		return err
	}
	defer leave()
	return s.leaveCurrent(project, deployment)
}

func (s *Sites) leaveCurrent(project, deployment string) error {
	if ok, err := realDir(s.project(project)); err != nil || !ok {
		return err
	}
	link := filepath.Join(s.project(project), currentLink)
	current, err := s.current(project)
	switch code := errs.CodeOf(err); {
	case code == errs.NotFound:
		return s.durable.ensure(link, "") // sync anyway: a process may have removed the link and been killed before syncing
	case code == errs.Conflict || err == nil && current != deployment:
		return nil
	case err != nil:
		return err
	}
	if err := fault.Point("static.leave.before"); err != nil {
		return err
	}
	s.durable.changing(link)
	if err := os.Remove(link); err != nil {
		return disk.Error(err, "remove the symlink to the current release")
	}
	if err := fault.Point("static.leave.removed"); err != nil {
		return err
	}
	if err := s.durable.ensure(link, ""); err != nil {
		return err
	}
	return fault.Point("static.leave.after")
}

// EnsureWebroot durably creates the project's webroot link. It points to the current link, so it never has to change.
func (s *Sites) EnsureWebroot(ctx context.Context, project string) error {
	leave, err := s.lockProject(ctx, project)
	if err != nil {
		return err
	}
	defer leave()
	link := filepath.Join(s.www, project)
	if ok, err := s.hasWebroot(project); err != nil {
		return err
	} else if ok {
		return s.durable.ensure(link, webrootTarget(project))
	}
	if err := fault.Point("static.webroot.before"); err != nil {
		return err
	}
	if err := prepareLink(link, webrootTarget(project)); err != nil {
		return err
	}
	if err := s.renameLink(link, webrootTarget(project)); err != nil {
		return err
	}
	return fault.Point("static.webroot.after")
}

func webrootTarget(project string) string {
	return filepath.Join("..", "static", project, currentLink)
}

func (s *Sites) hasWebroot(project string) (bool, error) {
	target, err := readLink(filepath.Join(s.www, project))
	if code := errs.CodeOf(err); code == errs.NotFound || code == errs.Conflict {
		return false, nil
	}
	return target == webrootTarget(project), err
}

// Current returns the deployment that the project's current link points to, without following the link. It returns
// NotFound if there is no link and Conflict if something else is in its place.
func (s *Sites) Current(project string) (string, error) {
	if err := checkNames(project); err != nil {
		return "", err
	}
	return s.current(project)
}

func (s *Sites) current(project string) (string, error) {
	return readCurrent(s.static, project)
}

// readCurrent reads <dir>/<project>/current.
func readCurrent(dir, project string) (string, error) {
	link := filepath.Join(dir, project, currentLink)
	target, err := readLink(link)
	if err != nil {
		return "", err
	}
	deployment, ok := strings.CutPrefix(target, releasesDir+"/")
	if !ok || !validDeployment(deployment) {
		return "", errs.New(errs.Conflict, "the link %s points to %+q, which is not a release", link, target)
	}
	return deployment, nil
}

// readLink reads a link. It returns NotFound if the path does not exist and Conflict if it is not a link.
func readLink(link string) (string, error) {
	target, err := os.Readlink(link)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", errs.New(errs.NotFound, "%s does not exist", link)
	case errors.Is(err, syscall.EINVAL), errors.Is(err, syscall.ENOTDIR):
		return "", errs.New(errs.Conflict, "%s is not a link", link)
	case err != nil:
		return "", fmt.Errorf("failed to read the symlink to the current release: %w", err)
	}
	return target, nil
}

func tempLink(link string) string {
	return filepath.Join(filepath.Dir(link), linkPrefix+filepath.Base(link))
}

// prepareLink creates the new link under a temporary name. If something other than a link is at the final path, it is
// moved aside.
func prepareLink(link, target string) error {
	temp := tempLink(link)
	if err := removeTree(temp); err != nil { // a killed process may have left temp behind; it is not in use, because the project is locked
		return err
	}
	if err := os.Symlink(target, temp); err != nil {
		return disk.Error(err, "create the symlink to the current release")
	}
	info, err := os.Lstat(link)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("failed to stat the symlink to the current release: %w", err)
	case info.Mode().Type() != fs.ModeSymlink:
		return moveAside(link)
	}
	return nil
}

// renameLink atomically moves the prepared link into place.
func (s *Sites) renameLink(link, target string) error {
	s.durable.changing(link)
	if err := os.Rename(tempLink(link), link); err != nil {
		return disk.Error(err, "replace the symlink to the current release")
	}
	return s.durable.ensure(link, target)
}
