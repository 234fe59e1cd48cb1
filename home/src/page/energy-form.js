// The form that chooses the meters and the price.
