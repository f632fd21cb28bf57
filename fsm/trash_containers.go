package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// TrashedWithContainer begins the Reason of an entry with data that a removed container had outside its volumes.
const TrashedWithContainer = "saved from a removed container: "

// A node keeps the newest entries from a service's containers, and the largest of the others. Keeping only the newest would
// let a crash loop replace the original data with empty databases.
const (
	keepNewestContainerData  = 2
	keepLargestContainerData = 3
)

// FromContainer reports whether the entry holds data that a removed container had outside its volumes.
func (e *TrashEntry) FromContainer() bool { return strings.HasPrefix(e.Reason, TrashedWithContainer) }

// ContainerDataVolume names the volume in which the data of a service's removed container is saved.
func ContainerDataVolume(service, container string) string {
	name := notInVolumeName.ReplaceAllString(strings.ToLower("container-"+service), "-")
	if len(name) > 35 || name != "container-"+service { // the limit per service tells services apart by this name
		name = fmt.Sprintf("%s-%.3x", strings.TrimSuffix(name[:min(len(name), 28)], "-"), sha256.Sum256([]byte(service)))
	}
	return strings.TrimSuffix(name, "-") + "-" + container[:min(len(container), 12)]
}

// DataIsDisposable reports whether what d's containers write outside their volumes is meant to be discarded. In a named
// service, ImageVolumesFresh follows from scaling and says nothing about the user's data.
func (d *Deployment) DataIsDisposable() bool {
	return d.Preview || IsPreviewName(d.Project) || d.Service == "" && d.Spec.Container.ImageVolumes == ImageVolumesFresh
}

// SurplusContainerData returns the entries from removed containers that a node must purge to stay within the limit per service.
// Entries that were added after their project's deletion do not count, because their services are unknown.
func (s *State) SurplusContainerData(node string) (surplus []*TrashEntry) {
	type service struct {
		project uint64
		name    string
	}
	var order []service
	entries := map[service][]*TrashEntry{}
	for _, e := range s.Trash() {
		if e.Node == node && e.FromContainer() && e.Measured && !e.Purging && e.ProjectIndex != 0 {
			of := service{e.ProjectIndex, e.Name[:strings.LastIndex(e.Name, "-")+1]}
			if entries[of] = append(entries[of], e); len(entries[of]) == keepNewestContainerData+keepLargestContainerData+1 {
				order = append(order, of)
			}
		}
	}
	for _, of := range order {
		older := entries[of][:len(entries[of])-keepNewestContainerData]
		slices.SortStableFunc(older, func(a, b *TrashEntry) int { return cmp.Compare(b.Size, a.Size) })
		surplus = append(surplus, older[keepLargestContainerData:]...)
	}
	return surplus
}
