package hostd

import (
	"log"
	"os"
	"strings"

	"hostd.local/sdk/internal/host"
)

// hostd records the time and the level of each line itself.
func init() {
	log.SetFlags(0)
	log.SetOutput(logWriter{})
}

// logWriter gets the messages of package log, and those of log/slog, which begin with their level.
type logWriter struct{}

func (logWriter) Write(line []byte) (int, error) {
	if !declared.isComplete {
		// The import works only in commands.
		return os.Stderr.Write(line)
	}
	level, message := LevelWarn, strings.TrimSuffix(string(line), "\n")
	for named, prefix := range [...]string{LevelError: "ERROR ", LevelWarn: "WARN ", LevelInfo: "INFO ", LevelDebug: "DEBUG "} {
		if rest, ok := strings.CutPrefix(message, prefix); ok {
			level, message = Level(named), rest
			break
		}
	}
	host.Log(uint32(level), host.Source()+validText(message))
	return len(line), nil
}
