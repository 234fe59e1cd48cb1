// What a page loads with a script tag instead of importing it.
declare const uPlot: any
