//go:build !linux && !darwin

package advisory

// MeasureDisk reports that nothing is known on this system.
func MeasureDisk(string) Disk { return Disk{} }
