//go:build linux

package conformance

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// An image is the memory and the registers of the adapter's processes. Restoring it into the same processes
// makes them a clone of what they were, as CRIU or a serverless platform would, but keeps their open files.
type image struct {
	registers map[thread][][]uint64 // for each of registerSets
	memory    map[region][]byte
}

// A region is a private, writable mapping of a process.
type region struct {
	pid        int
	start, end int64
}

// registerSets are the general, floating-point and x86 extended registers.
var registerSets = []uintptr{unix.NT_PRSTATUS, unix.NT_PRFPREG, unix.NT_X86_XSTATE}

// rewind takes an image of the idle adapter, calls run, and restores the image. An image cannot be restored if
// run has started a thread or unmapped memory, as a runtime does while it warms up; run is then repeated.
func (p *process) rewind(run func()) {
	p.c.await("the adapter's threads and mappings to stay the same", func() (restored bool) {
		var saved image
		p.whileTraced(func(threads []thread) { saved = p.save(threads) })
		run()
		p.whileTraced(func(threads []thread) { restored = p.restore(saved, threads) })
		return restored
	})
	p.c.logf("adapter restored from its memory image")
}

// whileTraced calls f while every thread of the adapter is stopped under ptrace.
func (p *process) whileTraced(f func([]thread)) {
	settle()
	runtime.LockOSThread() // the tracer is a thread
	defer runtime.UnlockOSThread()
	p.pause()
	defer p.resume()
	threads := p.threads()
	for _, t := range threads {
		err := unix.PtraceSeize(t.tid)
		p.c.require(err == nil, "the suite cannot trace the adapter: %v", err)
		defer func() { _ = unix.PtraceDetach(t.tid) }()
		_, err = unix.Wait4(t.tid, nil, unix.WALL, nil)
		p.c.require(err == nil, "wait for thread %d: %v", t.tid, err)
	}
	f(threads)
}

func (p *process) save(threads []thread) image {
	saved := image{map[thread][][]uint64{}, map[region][]byte{}}
	for _, t := range threads {
		for _, set := range registerSets {
			saved.registers[t] = append(saved.registers[t], transferRegisters(unix.PTRACE_GETREGSET, t, set, make([]uint64, 4096)))
		}
		// An interrupted system call must be restarted from its arguments, not from what the kernel remembers of a
		// later one: replace ERESTART_RESTARTBLOCK with ERESTARTNOHAND.
		if i := slices.Index(saved.registers[t][0], 1<<64-516); i >= 0 {
			saved.registers[t][0][i] = 1<<64 - 514
		}
	}
	for _, r := range p.regions(threads) {
		saved.memory[r] = p.readMemory(r)
	}
	return saved
}

func (p *process) restore(saved image, threads []thread) bool {
	if len(threads) != len(saved.registers) || slices.ContainsFunc(threads, func(t thread) bool { return saved.registers[t] == nil }) {
		return false
	}
	regions := p.regions(threads)
	for old := range saved.memory {
		if !slices.ContainsFunc(regions, func(r region) bool { return r.pid == old.pid && r.start <= old.start && old.end <= r.end }) {
			return false
		}
	}
	for r, content := range saved.memory {
		p.writeMemory(r, content)
	}
	for t, sets := range saved.registers {
		for i, values := range sets {
			if len(values) > 0 {
				p.c.require(transferRegisters(unix.PTRACE_SETREGSET, t, registerSets[i], values) != nil, "cannot set the registers of thread %d", t.tid)
			}
		}
	}
	return true
}

// transferRegisters reads or writes a set of registers. It returns their values, or nil if there is no such set.
func transferRegisters(request uintptr, t thread, set uintptr, values []uint64) []uint64 {
	buf := unix.Iovec{Base: (*byte)(unsafe.Pointer(&values[0]))}
	buf.SetLen(8 * len(values))
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, request, uintptr(t.tid), set, uintptr(unsafe.Pointer(&buf)), 0, 0); errno != 0 {
		return nil
	}
	return values[:buf.Len/8]
}

// regions lists the mappings that belong in an image. That excludes the state of the vDSO's getrandom, which the
// kernel marks as droppable.
func (p *process) regions(threads []thread) (regions []region) {
	for _, t := range threads {
		if t.tid != t.pid {
			continue
		}
		smaps, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", t.pid))
		p.c.require(err == nil, "list the adapter's memory: %v", err)
		r := region{pid: t.pid}
		for line := range strings.Lines(string(smaps)) {
			switch fields := strings.Fields(line); {
			case !strings.HasSuffix(fields[0], ":"):
				_, _ = fmt.Sscanf(fields[0], "%x-%x", &r.start, &r.end) // fails only for the vsyscall page
			case fields[0] == "VmFlags:" && slices.Contains(fields, "wr") && !slices.Contains(fields, "sh") && !slices.Contains(fields, "dp"):
				regions = append(regions, r)
			}
		}
	}
	return regions
}

func (p *process) openMemory(pid int) *os.File {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	p.c.require(err == nil, "open the adapter's memory: %v", err)
	return f
}

func (p *process) readMemory(r region) []byte {
	mem, content := p.openMemory(r.pid), make([]byte, r.end-r.start)
	defer mem.Close()
	_, err := mem.ReadAt(content, r.start)
	p.c.require(err == nil, "read the adapter's memory: %v", err)
	return content
}

// writeMemory writes only the pages that have changed, because most have never been used.
func (p *process) writeMemory(r region, content []byte) {
	mem, current := p.openMemory(r.pid), p.readMemory(r)
	defer mem.Close()
	for off, size := 0, os.Getpagesize(); off < len(content); off += size {
		if page := content[off : off+size]; !bytes.Equal(page, current[off:off+size]) {
			_, err := mem.WriteAt(page, r.start+int64(off))
			p.c.require(err == nil, "write the adapter's memory: %v", err)
		}
	}
}
