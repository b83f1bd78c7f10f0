# frozen_string_literal: true

# Shared workload of the Ruby test drivers. See ../go/driver/driver.go for the protocol.
module Driver
  INTERVAL = 0.1 # seconds between increments
  REPLICA_READS = 20

  KEY = ENV.fetch("COUNTER_KEY")
  MASTER_NAME = ENV.fetch("MASTER_NAME")
  PASSWORD = ENV.fetch("REDIS_PASSWORD")
  SENTINEL_PASSWORD = ENV.fetch("SENTINEL_PASSWORD").then { |p| p.empty? ? nil : p }
  SENTINELS = ENV.fetch("SENTINELS").split(",").map { |address| address.split(":") }

  module_function

  # Runs the workload. Each argument is a lambda without parameters.
  def run(increment:, read:, read_replica:)
    $stdout.sync = true
    increment.call
    puts "ready #{read.call}"
    next_at = now
    loop do
      if $stdin.wait_readable([next_at - now, 0].max)
        request = $stdin.gets.to_s.strip
        break if ["", "quit"].include?(request)

        handle(request, read, read_replica)
      else
        next_at = now + INTERVAL
        report("ack", "fail", increment)
      end
    end
    puts "done"
  end

  def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

  def report(event, failed, action)
    puts "#{event} #{Integer(action.call)}"
  rescue StandardError => e
    puts "#{failed} #{e.class} #{e.message.tr("\n", " ")}"
  end

  def handle(request, read, read_replica)
    return report(request, "#{request} fail", read) if request == "read"

    (REPLICA_READS - 1).times do
      read_replica.call
    rescue StandardError
      nil # only the final read is reported
    end
    report(request, "#{request} fail", read_replica)
  end
end
