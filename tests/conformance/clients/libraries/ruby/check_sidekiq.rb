# Sidekiq with its default of ten threads. The worker loads this file for its jobs. `tests/libraries.rs` describes the
# input and output.

require "sidekiq"
require "sidekiq/api"

# Far longer than anything takes, because the machine may be busy.
PATIENCE = 120

$stdout.sync = true
Redis.silence_deprecations = true
# By default, the first look for scheduled jobs comes after 10 to 15 seconds. With this, after 5 at most.
Sidekiq.options[:poll_interval_average] = 0.5

# Writes a line in one piece, because the worker shares the output.
def say(line) = $stdout.write("#{line}\n")

def expect(found, expected, what)
  raise "#{what}: #{found.inspect} instead of #{expected.inspect}" unless found == expected
end

def wait_for(what)
  deadline = Time.now + PATIENCE
  until yield
    raise "waited without success for: #{what}" if Time.now > deadline
    sleep 0.05
  end
end

class Record
  include Sidekiq::Worker

  def perform(number) = say("ran #{number}")
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform = raise("as planned")
end

def serve
  $stdin.each_line do |line|
    Record.perform_async(line.to_i)
    say("done #{line.to_i}")
  rescue Redis::BaseError => error
    say("failed #{line.to_i} #{error.inspect}")
  end
end

def main
  worker = spawn("sidekiq", "--require", File.expand_path(__FILE__), in: File::NULL)
  begin
    Failing.perform_in(0.5)
    wait_for("the worker's heartbeat") { Sidekiq::ProcessSet.new.map { |process| process["pid"] } == [worker] }
    serve
    wait_for("a scheduled job fails") { Sidekiq::DeadSet.new.map { |job| job["error_message"] } == ["as planned"] }
  ensure
    Process.kill("TERM", worker)
  end
  expect(Process.wait2(worker).last.exitstatus, 0, "the exit code of the worker")
  stats = Sidekiq::Stats.new
  expect([stats.enqueued, stats.scheduled_size, stats.retry_size], [0, 0, 0], "waiting, scheduled and retried jobs")
end

main unless Sidekiq.server?
