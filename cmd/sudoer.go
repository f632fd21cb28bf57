package cmd

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
)

// sudoer returns the user who ran sudo, or nil if there is none or the user has no home directory.
func (a *app) sudoer() *user.User {
	name := a.Getenv("SUDO_USER")
	if os.Geteuid() != 0 || name == "" || name == "root" {
		return nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil
	}
	if _, err := os.Stat(u.HomeDir); err != nil {
		return nil
	}
	return u
}

// storeSudoersContext also writes a context file for the user who ran sudo and will run the next commands, unless one
// exists. It returns the path, or "".
func (a *app) storeSudoersContext(made initAnswer) (string, error) {
	u := a.sudoer()
	if u == nil {
		return "", nil
	}
	as := *a
	as.Getenv = func(key string) string { return map[string]string{"HOME": u.HomeDir}[key] }
	return as.storeContextFor(u, made)
}

// writtenBelow returns the paths that writing a context file creates in a user's home directory: the file and its
// missing parents. The default context directory is always included.
func writtenBelow(u *user.User, file string) []string {
	if u == nil {
		return nil
	}
	file = absolute(file)
	below, err := filepath.Rel(u.HomeDir, file)
	if err != nil || !filepath.IsLocal(below) {
		return nil
	}
	written := []string{file}
	for dir := filepath.Dir(file); dir != filepath.Clean(u.HomeDir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); err != nil || dir == filepath.Join(u.HomeDir, ".config", "kontiki") {
			written = append(written, dir)
		}
	}
	return written
}

func giveTo(u *user.User, files []string) error {
	if len(files) == 0 {
		return nil
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	err := errors.Join(uidErr, gidErr)
	for _, file := range files {
		if err == nil {
			err = os.Lchown(file, uid, gid)
		}
	}
	if err != nil {
		return fmt.Errorf("change the owner of the context file to %s: %w", u.Username, err)
	}
	return nil
}
