package detect

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Move describes volumes that are no longer in the application's directory.
type Move struct {
	Finding, Hint string
	Certain       bool // false if a variable or the base image sets the working directory
}

// MovedVolumes returns the move for those volumes that are in the directory of a generated build, and that the stage neither has in
// its working directory nor refers to. It returns nil if there are none.
func (s Stage) MovedVolumes(volumes []fsm.Volume) *Move {
	workdir := s.abs(".")
	certain := !strings.Contains(workdir, "$") && (s.workdir != "" || s.isApache() || find(commonImages, s.base) != "")
	where, target := "is "+errs.Clip(workdir), errs.Clip(workdir)
	if !certain {
		where, target = "is unknown", "WORKDIR"
	}
	settings := strings.Join(slices.Concat(s.volumes, s.env, []string{s.Entrypoint, s.Command}), " ")
	named := findAll(`(?:^|[\s=:])/*(/[\w./-]+)`, settings)
	var old, moved []string
	for _, v := range volumes {
		if within(v.Path, appDir) && !within(v.Path, workdir) && !slices.ContainsFunc(named, func(name string) bool { return within(name, v.Path) }) {
			old, moved = append(old, v.Path), append(moved, fmt.Sprintf("%q", v.Name+":"+path.Join(target, strings.TrimPrefix(v.Path, appDir))))
		}
	}
	if old == nil {
		return nil
	}
	hint := "keep each volume's name and change its path in kontiki.yaml, as in volumes: [" + strings.Join(moved, ", ") + "]"
	if find(`^(root|0|10001)(?::|$)`, s.user) == "" && s.user != "" {
		hint += ". The files of a generated build belong to " + appUser + ", so give the Dockerfile's user these IDs"
	}
	return &Move{Finding: fmt.Sprintf("the data is in %s, but the Dockerfile's working directory %s", strings.Join(old, ", "), where), Certain: certain,
		Hint: hint + `. If the application still uses the old path, add "VOLUME ` + strings.Join(old, " ") + `" to the Dockerfile`}
}
