-- Starts each script, and selects the hash of a home. KEYS: the usual name, and the name with the provider's id, for
-- the case that another provider has a home of the same name. A hash without an owner is shared with older processes.
local provider = string.sub(KEYS[2], #KEYS[1] + 2)
local owner = redis.call('HMGET', KEYS[1], 'provider')[1]
local is_taken = owner and owner ~= provider
local key = (is_taken or redis.call('HLEN', KEYS[2]) > 0) and KEYS[2] or KEYS[1]
