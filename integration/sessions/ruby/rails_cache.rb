# frozen_string_literal: true

# Rails session middleware backed by RedisCacheStore.

require_relative "application"
require "active_support"
require "active_support/cache"
require "active_support/cache/redis_cache_store"
require "action_dispatch"

cache = ActiveSupport::Cache::RedisCacheStore.new(**REDIS)
sessions = ActionDispatch::Session::CacheStore.new(PAGES, cache: cache, expire_after: LIFETIME, key: "session")
serve(ActionDispatch::Cookies.new(sessions))
