package host

import (
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

// Go's monotonic clock stands still, so a function that time.AfterFunc has delayed would silently never run. The runtime
// has no API that lists its timers, so this file reads them. If it does not recognize their layout, it finds none.

// timerFields has the fields of a runtime.timer from `when` on (runtime/time.go). Those before differ between versions.
type timerFields struct {
	// when is 0 after the timer was stopped.
	when     int64
	_        [2]uintptr
	argument any
	_        uintptr
	timers   *runtimeTimers
}

// runtimeTimers has the first fields of a runtime.timers.
type runtimeTimers struct {
	_    uintptr
	heap []struct {
		timer unsafe.Pointer
		_     int64
	}
}

var (
	hasSearched bool
	// timers has all timers of the only processor, or is nil.
	timers *runtimeTimers
	// fieldsOffset is that of timerFields in a runtime.timer.
	fieldsOffset uintptr
)

// findTimers starts a timer, and follows it to the others.
func findTimers() {
	// A runtime.timer follows the two fields of time.Timer.
	const timerOffset, fieldsOffsetMax = unsafe.Sizeof(time.Timer{}), 32
	var argument any = func() {}
	probe := time.AfterFunc(time.Hour, argument.(func()))
	defer probe.Stop()
	timer := unsafe.Add(unsafe.Pointer(probe), timerOffset)
	for offset := uintptr(0); offset <= fieldsOffsetMax; offset += 8 {
		fields := (*timerFields)(unsafe.Add(timer, offset))
		if fields.when != monotonicTime+int64(time.Hour) || wordsOf(&fields.argument) != wordsOf(&argument) {
			continue
		}
		for _, entry := range fields.timers.heap {
			if entry.timer == timer {
				timers, fieldsOffset = fields.timers, offset
			}
		}
	}
}

func wordsOf(value *any) [2]uintptr { return *(*[2]uintptr)(unsafe.Pointer(value)) }

// mayHaveTimers is false if the runtime surely has none.
func mayHaveTimers() bool { return timers == nil || len(timers.heap) > 0 }

// checkTimers fails if time.AfterFunc has a function that is still to run.
func checkTimers() {
	if !hasSearched {
		hasSearched = true
		findTimers()
	}
	if timers == nil {
		return
	}
	for _, entry := range timers.heap {
		fields := (*timerFields)(unsafe.Add(entry.timer, fieldsOffset))
		// The runtime's own timers have other arguments.
		if delayed, ok := fields.argument.(func()); ok && fields.when != 0 {
			fail("timer left over", placeOf(delayed), timerAdvice)
		}
	}
}

// placeOf returns the file and line of a function, if it is in the author's module.
func placeOf(function func()) string {
	address := reflect.ValueOf(function).Pointer()
	file, line := runtime.FuncForPC(address).FileLine(address)
	if file, isInModule := strings.CutPrefix(file, module+"/"); isInModule {
		return file + ":" + strconv.Itoa(line)
	}
	return ""
}
