package admin

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

var diskLowDesc = prometheus.NewDesc("holdfast_disk_low",
	"1 if the file system of the data directory is nearly out of this resource.", []string{"resource"}, nil)

// withAdvisories adds advisories to a summary. Those that may be harmless leave the level as it is.
func withAdvisories(health adminapi.Health, advisories []advisory.Advisory) adminapi.Health {
	disks := warning{title: "A disk is nearly full"}
	for _, a := range advisories {
		if a.Kind.MayBeHarmless() {
			health.Text += " " + sentence(a.Text)
		} else {
			disks.sentences = append(disks.sentences, a.Text)
		}
	}
	return withWarnings(health, disks)
}

// collectDisk leaves out the disks of the other members, which export their own.
func (h *handler) collectDisk(out chan<- prometheus.Metric) {
	disk := h.cfg.Monitor.Disk()
	out <- prometheus.MustNewConstMetric(diskLowDesc, gauge, boolValue(disk.LowOnBytes()), "bytes")
	out <- prometheus.MustNewConstMetric(diskLowDesc, gauge, boolValue(disk.LowOnInodes()), "inodes")
}
