# frozen_string_literal: true

# Test driver for redis-rb.

require "io/wait"
require "redis"
require_relative "driver"

sentinels = Driver::SENTINELS.map { |host, port| { host: host, port: port, password: Driver::SENTINEL_PASSWORD } }
connect = lambda do |role|
  Redis.new(name: Driver::MASTER_NAME, url: "redis://#{Driver::MASTER_NAME}", sentinels: sentinels, role: role, password: Driver::PASSWORD)
end
master = connect.call(:master)
replica = connect.call(:slave)

Driver.run(
  increment: -> { master.incr(Driver::KEY) },
  read: -> { master.get(Driver::KEY) },
  read_replica: -> { replica.get(Driver::KEY) }
)
