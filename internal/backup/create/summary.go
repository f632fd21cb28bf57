package create

import (
	"cmp"
	"io"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/volume"
)

// summarizing returns a reader of the archive r, and a function that returns the summary of what was read. The caller must call it.
func summarizing(r io.Reader) (io.Reader, func() volume.Summary) {
	in, out := io.Pipe()
	done := make(chan volume.Summary)
	go func() {
		s, _ := volume.Summarize(in) // an empty summary is not compared
		_, _ = io.Copy(io.Discard, in)
		done <- s
	}()
	return io.TeeReader(r, out), func() volume.Summary {
		out.Close()
		return <-done
	}
}

// describeContent lists the volumes in a backup's data, other than those of previews.
func describeContent(data []backup.VolumeData) *fsm.BackupContent {
	var all []fsm.BackupVolume
	for _, d := range data {
		all = append(all, d.Volumes...)
	}
	all = slices.DeleteFunc(all, func(v fsm.BackupVolume) bool {
		return fsm.IsPreviewName(v.Project) || fsm.Volume{Name: v.Name}.OfPreview()
	})
	slices.SortFunc(all, func(a, b fsm.BackupVolume) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Name, b.Name), cmp.Compare(b.Size, a.Size))
	})
	return &fsm.BackupContent{Volumes: slices.CompactFunc(all, func(a, b fsm.BackupVolume) bool { return a.Project == b.Project && a.Name == b.Name })}
}
