// Acknowledges alarms.
